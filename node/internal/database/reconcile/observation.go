package reconcile

import "strings"

// PathState describes what is at the database's path.
type PathState int

// Values of [Observation.Path].
const (
	// SameFile is the normal state: the path leads to the database file that this node has open. Before the
	// node has opened one, any non-empty file counts, except a [Placeholder].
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
	// FewPagesDiffer means that the database file is up to date but slightly damaged. Typically one or two
	// pages are wrong, and page 1 is intact. The value also covers damage that readers cannot see, because the
	// WAL has newer versions of the damaged pages.
	FewPagesDiffer
	EarlierState // The file has the content that an earlier logged commit produced.
	AtLogEnd     // The file has exactly the content that the last logged commit produced.
)

// Observation holds the facts about a database file from which [Decide] chooses an action. Some facts are
// expensive to check, so their fields may be left unset if they cannot affect that choice.
type Observation struct {
	Path PathState
	// Quiescent is set unless another process seems to be still changing the files. While it is false, lsnode
	// waits before it acts on unexpected content.
	Quiescent bool
	Readable  bool // Readable is set if SQLite can read the file as a database.
	// Fenced is set if the database header marks the database read-only. For a replica, a mark in the WAL alone
	// does not count, because another file may have been copied over the main file. It does count if
	// applications may have written to the database (see MaybeDirty).
	Fenced bool
	// MaybeDirty is set if this node's stored metadata about the file says that applications may have written
	// to it.
	MaybeDirty bool
	// MatchesRecord is set if the state record (the metadata that this node stores about the file) refers to
	// this very file, and not to an earlier one at the same path.
	MatchesRecord bool
	// Tampered is set if this node, as primary, found changes in the file that no application had committed.
	Tampered bool
	// Released is set if an operator has made the file writable with "lsnode release".
	Released bool
	// HadFullLog is set if the database file is known to have once contained every commit in the node's
	// transaction log. That is known if the two matched at a clean shutdown. It is also known if the node read
	// the log's last commit from this file and the host has not rebooted since.
	HadFullLog bool
	// WALContinues is set if the last logged commit was read from the file's current WAL, as the WAL's salts
	// and checksums show.
	WALContinues bool
	// CapturedIntact is set if the database file's pages still match the checksums in the node's records.
	// Changes made by newer commits in the WAL do not count as mismatches. The check may cover only a sample of
	// the pages.
	CapturedIntact bool
	ExtraCommits   bool // ExtraCommits is set if the file has commits beyond the end of the log.
	// CountersPlausible is set if the change counter and schema cookie in the file's header are consistent with
	// the logged values. Neither may be lower than its logged value, and the cookie may not be far higher.
	// Otherwise the file is probably an old backup or another database.
	CountersPlausible bool
	Content           Content
	// LogSuffices is set if the log alone can bring the file up to date, because it has the current version of
	// every page that differs.
	LogSuffices bool
	// DivergedTail is set if the log ends with commits that are not in the cluster's history, because a
	// failover left them behind.
	DivergedTail bool
	// Promoting is set if this node is about to become primary and its transaction log already ends at the
	// commit from which it will continue. It is false while the node is still catching up.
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
