package reconcile

import "strings"

// PathState describes what is at the database's path.
type PathState int

// Values of [Observation.Path].
const (
	// SameFile is the normal state: the path holds a real database file, and that file has not been replaced
	// while this node had it open.
	SameFile    PathState = iota
	NoFile                // no file, or an empty one
	Placeholder           // an empty read-only database that lsnode created to reserve the path
	// OtherFile means that the open database file, its -wal or its -shm was removed or replaced, or that the
	// WAL or wal-index is unusable. [DecideFence] distinguishes these cases.
	OtherFile
)

// Content describes how the data that SQLite reads from the file compares with this node's log.
type Content int

// Values of [Observation.Content].
const (
	Differs Content = iota // The file matches no position in the log, or was not compared.
	// FewPagesDiffer means that the database file is up to date except for slight damage. Typically one or two
	// pages are wrong, and the header page is intact. Readers may not see the damage yet, if the WAL has good
	// versions of those pages.
	FewPagesDiffer
	EarlierState // The file has the content that an earlier logged commit produced.
	AtLogEnd     // The file has exactly the content that the last logged commit produced.
)

// Need is a step that must precede a complete observation, because observing has no side effects.
type Need int

// Values of [Observation.Needs].
const (
	NeedsNothing Need = iota
	NeedsOpen         // the database is not open, or its header cannot be read
	NeedsLock         // the file has the fence mark, but the node does not hold its write lock
	// NeedsDistrust means that a cheap check has found the replica modified. That must be recorded before the
	// whole file is read, so that an interruption does not leave the replica trusted.
	NeedsDistrust
)

// Observation holds the facts about a database file from which [Decide] chooses an action. Some facts are
// expensive to check, so the observer may skip them and leave their fields unset.
type Observation struct {
	Path  PathState
	Needs Need
	// Quiescent is normally true. It is false while another process seems to be changing the database's files.
	// If the database differs from the transaction log, lsnode then waits instead of repairing it.
	Quiescent bool
	Readable  bool // Readable is set if SQLite can read the file as a database.
	// Fenced is set if the database header marks the database read-only. SQLite reads the header page from the
	// WAL if the WAL has a version of it.
	//
	// If MaybeDirty is false, the mark must also be in the main file. Another program may have overwritten the
	// main file and left the old WAL, with its mark, behind.
	Fenced bool
	// MaybeDirty is set if the state record says that applications may have written to the file. The state
	// record is the metadata that this node stores about the file.
	MaybeDirty bool
	// MatchesRecord is set if the state record (the metadata that this node stores about the file) refers to
	// this very file, and not to an earlier one at the same path.
	MatchesRecord bool
	// Tampered is set if this node, as primary, found changes in the file that no application had committed.
	Tampered bool
	// Released is set if an operator has made the file writable with "lsnode release".
	Released bool
	// HadFullLog is set if every commit in this node's transaction log is known to have reached the database
	// file. The file may have changed since. A reboot without a clean shutdown clears the flag, because the
	// file may have lost unsynced writes.
	HadFullLog bool
	// WALContinues is set if the WAL is still the one from which the last logged commit was read. Its salts and
	// checksums prove this.
	WALContinues bool
	// CapturedIntact is set if a check of the already logged pages found no damage. The check compares pages
	// with their checksums as of the last logged commit, or with the WAL if newer commits changed them.
	//
	// The check may cover only a sample. If the checksums are lost, the pages are assumed to be intact.
	CapturedIntact bool
	ExtraCommits   bool // ExtraCommits is set if the file has commits beyond the end of the log.
	// CountersPlausible is set if the file's change counter and schema cookie could follow from those of the
	// last replicated commit, and the file is a well-formed database. Another value suggests an old backup or
	// another database. Unless "lsnode release" has stamped the header, most logged pages must be unchanged too.
	CountersPlausible bool
	Content           Content
	// LogSuffices is set if the log alone can bring the file up to date, because it has the current version of
	// every page that differs.
	LogSuffices bool
	// DivergedTail is set if the log ends with commits that are not in the cluster's history, because a
	// failover left them behind.
	DivergedTail bool
	// Mismatch is set if the replica's checksum has disagreed with the primary's, although the file has exactly
	// the content that one of this node's logged commits produced.
	Mismatch bool
	// Promoting is set if this node is about to become primary and has finished catching up.
	Promoting   bool
	OnlyReplica bool // OnlyReplica is set if no other reachable node has a replica.
}

// String summarizes the observation for log messages.
func (o Observation) String() string {
	parts := []string{
		[]string{"same file", "no file", "a held place", "another file"}[o.Path],
		[]string{"differs", "few pages wrong", "earlier", "at the log's end"}[o.Content],
	}
	for _, f := range []struct {
		is   bool
		name string
	}{
		{!o.Quiescent, "changing"}, {!o.Readable, "unreadable"}, {o.Fenced, "closed"}, {o.MaybeDirty, "recorded as open"},
		{o.MatchesRecord, "the recorded file"},
		{o.Tampered, "odd"}, {o.Released, "released"}, {o.HadFullLog, "whole"}, {o.WALContinues, "WAL continues"},
		{o.CapturedIntact, "captured lies below"},
		{o.ExtraCommits, "commits on top"}, {o.CountersPlausible, "counters not behind"}, {o.LogSuffices, "log suffices"},
		{o.DivergedTail, "log has a tail"}, {o.Mismatch, "checksum mismatch"},
		{o.Promoting, "about to be primary"}, {o.OnlyReplica, "nobody else has a copy"},
	} {
		if f.is {
			parts = append(parts, f.name)
		}
	}
	return strings.Join(parts, ", ")
}
