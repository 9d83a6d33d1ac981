package reconcile

import "strings"

// PathState describes what is at the database's path.
type PathState int

// Values of [Observation.Path].
const (
	SameFile    PathState = iota // the file that this node has open, or a file that it can open
	NoFile                       // no file, or an empty one
	Placeholder                  // an empty read-only database that lsnode created to reserve the path
	// The open file, its -wal or its -shm was removed or replaced, or the WAL disagrees with its index.
	OtherFile
)

// Content describes how the data that SQLite reads from the file compares with this node's log.
type Content int

// Values of [Observation.Content].
const (
	Differs Content = iota // The file matches no position in the log, or was not compared.
	// The file matches the end of the log except for isolated damage: one or two pages other than page 1, or
	// pages that a newer version in the WAL hides.
	FewPagesDiffer
	EarlierState // matches an earlier position in the log
	AtLogEnd     // matches the end of the log
)

// Observation holds the known facts about a database file. The observer may skip expensive checks, and leave
// their fields unset, once the other fields determine the outcome.
type Observation struct {
	Path PathState
	// Quiescent is false if another process has just changed the files, so that lsnode should wait for it to
	// finish.
	Quiescent bool
	Readable  bool // Readable is set if SQLite can read the file as a database.
	// Fenced is set if page 1 carries the fence mark as read through the WAL. For a replica, the main file must
	// carry it too.
	Fenced     bool
	MaybeDirty bool // MaybeDirty is set if the state record says that applications may have written to the file.
	// MatchesRecord is set if the state record (the metadata that this node stores about the file) refers to
	// this very file, and not to an earlier one at the same path.
	MatchesRecord bool
	// Tampered is set if this node, as primary, found changes in the file that no application had committed.
	Tampered bool
	Released bool // Released is set if an operator has unfenced the file with "lsnode release".
	// HadFullLog is set if the file is known to have contained every logged commit at some point. Either it
	// did at a clean shutdown, or the last logged commit was captured from it since the host last booted.
	HadFullLog bool
	// WALContinues is set if the WAL is the one that the last logged commit was captured from, as shown by its
	// salts and checksums.
	WALContinues bool
	// CapturedIntact is set if the pages that this node has already logged are unchanged in the file, apart
	// from later commits in the WAL. The check may cover only a sample of the pages.
	CapturedIntact bool
	ExtraCommits   bool // ExtraCommits is set if the file has commits beyond the end of the log.
	// CountersPlausible is set if the change counter and schema cookie in the file's header could result from
	// further commits to the logged database. Lower values indicate an old backup or another database.
	CountersPlausible bool
	Content           Content
	LogSuffices       bool // LogSuffices is set if the log has every page in which the file differs from the end of the log.
	DivergedTail      bool // DivergedTail is set if the log ends with commits that are not on the cluster's timeline.
	// Promoting is set if this node is about to become primary and the next term starts at the end of its log.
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
		{o.DivergedTail, "log has a tail"},
		{o.Promoting, "about to be primary"}, {o.OnlyReplica, "nobody else has a copy"},
	} {
		if f.is {
			parts = append(parts, f.name)
		}
	}
	return strings.Join(parts, ", ")
}
