package reconcile

import "strings"

// PathState describes what is at the database's path.
type PathState int

// Values of [Observation.Path].
const (
	// SameFile is the normal state: the path holds a real database file. If this node has the database open, it
	// is that same file.
	SameFile    PathState = iota
	NoFile                // no file, or an empty one
	Placeholder           // an empty read-only database that lsnode created to reserve the path
	// OtherFile means that the open database file, its -wal or its -shm was removed or replaced, or that the
	// WAL or wal-index has become unusable.
	OtherFile
)

// Content describes how the data that SQLite reads from the file compares with this node's log.
type Content int

// Values of [Observation.Content].
const (
	Differs Content = iota // The file matches no position in the log, or was not compared.
	// FewPagesDiffer means that the database file is up to date except for slight damage, typically to one or
	// two pages other than page 1. The damage may be invisible to readers.
	FewPagesDiffer
	EarlierState // The file has the content that an earlier logged commit produced.
	AtLogEnd     // The file has exactly the content that the last logged commit produced.
)

// Observation holds the facts about a database file from which [Decide] chooses an action. Some facts are
// expensive to check, so the observer may skip them and leave their fields unset.
type Observation struct {
	Path PathState
	// Quiescent is set unless another process seems to be still changing the files. While it is false, lsnode
	// waits before it acts on unexpected content.
	Quiescent bool
	Readable  bool // Readable is set if SQLite can read the file as a database.
	// Fenced is set if the database header marks the database read-only.
	//
	// Unless MaybeDirty is set, the main file itself must have the mark. A mark in the WAL could be left over
	// from a file that was overwritten.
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
	// HadFullLog is set if every logged commit is known to have reached this file. A reboot without a clean
	// shutdown clears it, because the file may have lost unsynced writes.
	HadFullLog bool
	// WALContinues is set if the WAL is still the one from which the last logged commit was read. Its salts and
	// checksums prove this.
	WALContinues bool
	// CapturedIntact is set if a checksum check found no damage in the pages that are already logged. The check
	// may cover only a sample.
	CapturedIntact bool
	ExtraCommits   bool // ExtraCommits is set if the file has commits beyond the end of the log.
	// CountersPlausible is false if the header's change counter or schema cookie suggests an old backup or
	// another database. The signs are a value that has decreased, or a huge jump in the cookie.
	CountersPlausible bool
	Content           Content
	// LogSuffices is set if the log alone can bring the file up to date, because it has the current version of
	// every page that differs.
	LogSuffices bool
	// DivergedTail is set if the log ends with commits that are not in the cluster's history, because a
	// failover left them behind.
	DivergedTail bool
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
		{o.DivergedTail, "log has a tail"},
		{o.Promoting, "about to be primary"}, {o.OnlyReplica, "nobody else has a copy"},
	} {
		if f.is {
			parts = append(parts, f.name)
		}
	}
	return strings.Join(parts, ", ")
}
