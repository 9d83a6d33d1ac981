package reconcile

import "strings"

// PathState describes what is at the database's path.
type Place int

// Values of [Observation.Path].
const (
	Same    Place = iota // the file that this node has open, or a file that it can open
	Nothing              // no file, or an empty one
	Held                 // an empty read-only database that lsnode created to reserve the path
	Another              // the open file or its -wal was replaced, or the WAL disagrees with its index
)

// Content describes how the data that SQLite reads from the file compares with this node's log.
type Content int

// Values of [Observation.Content].
const (
	Differs  Content = iota // matches no position in the log
	FewWrong                // matches the end of the log except for one or two pages, not including page 1
	Earlier                 // matches an earlier position in the log
	AtEnd                   // matches the end of the log
)

// Observation holds the known facts about a database file. The observer may leave a field unset once
// earlier fields determine the outcome: an unset field never permits a riskier action.
type Observation struct {
	Place    Place
	Still    bool // Quiescent is set if no process has changed the files recently.
	Readable bool // Readable is set if SQLite can read the file as a database.
	Closed   bool // Fenced is set if page 1 carries the fence mark, both in the main file and as read through the WAL.
	Open     bool // MaybeDirty is set if the state record says that applications may have written to the file.
	// MatchesRecord is set if the state record refers to this very file, and not to an earlier one at the same
	// path.
	Mine bool
	// Tampered is set if this node, as primary, found changes in the file that no application had committed.
	Odd      bool
	Released bool // Released is set if an operator has unfenced the file with "lsnode release".
	// HadFullLog is set if the file is known to have contained every logged commit, either at a clean shutdown
	// or since the host last booted.
	Whole     bool
	Continues bool // WALContinues is set if the WAL's salts and checksums continue from the end of the log.
	Below     bool // CapturedIntact is set if the pages beneath those new WAL frames still match what was captured.
	Commits   bool // ExtraCommits is set if the file has commits beyond the end of the log.
	// CountersPlausible is set if the change counter and schema cookie could have evolved from those in the
	// log.
	Newer    bool
	Content  Content
	Suffices bool // LogSuffices is set if the log has every page in which the file differs from the end of the log.
	Tail     bool // DivergedTail is set if the log ends with commits that are not on the cluster's timeline.
	// Promoting is set if this node is about to become primary and the next term starts at the end of its log.
	Newest bool
	Alone  bool // OnlyReplica is set if no other reachable node has a replica.
}

// String summarizes the observation for log messages.
func (o Observation) String() string {
	said := []string{
		[]string{"same file", "no file", "a held place", "another file"}[o.Place],
		[]string{"differs", "few pages wrong", "earlier", "at the log's end"}[o.Content],
	}
	for _, f := range []struct {
		is   bool
		name string
	}{
		{!o.Still, "changing"}, {!o.Readable, "unreadable"}, {o.Closed, "closed"}, {o.Open, "recorded as open"},
		{o.Mine, "the recorded file"},
		{o.Odd, "odd"}, {o.Released, "released"}, {o.Whole, "whole"}, {o.Continues, "WAL continues"},
		{o.Below, "captured lies below"},
		{o.Commits, "commits on top"}, {o.Newer, "counters not behind"}, {o.Suffices, "log suffices"},
		{o.Tail, "log has a tail"},
		{o.Newest, "about to be primary"}, {o.Alone, "nobody else has a copy"},
	} {
		if f.is {
			said = append(said, f.name)
		}
	}
	return strings.Join(said, ", ")
}
