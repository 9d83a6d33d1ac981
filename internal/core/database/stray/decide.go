// Package stray handles the database files on a host that are not replicas. Nothing keeps an application from creating
// a file, so one can appear on any host at any moment, and only a primary can start to replicate it.
//
// [Decide] is the rule. [Tracker] observes the files, and remembers across restarts which of them appeared while this
// host was primary. The status, the exit status, "lsnode leave", handovers and promotions all use its verdicts.
//
// The package never adds a file to the cluster, and changes only a file that it quarantines. It leaves the names of
// unregistered and deleted databases to package catalog.
//
// # Special cases
//
// A file is stranded if the cluster has no database of its name, and it appeared while this host was primary or within
// an hour after that.
//
//   - After a primary's crash, that hour starts when lsnode starts again, because nothing has told the application of
//     the failover.
//   - On a new host, or with a new --db-dir, the node quarantines a conflicting file only if you pass --replace, so
//     that a mistaken join moves nothing. This precaution ends once the node has found no conflicting file in the
//     directory, or when the host is about to become primary.
//   - After "lsnode accept NAME", a stranded file is only a notice until it changes. "lsnode accept" without a name
//     does not do this, because the file may be a real tenant.
//   - A host cannot become primary until it has moved a conflicting file. It cannot move the file during a write
//     transaction or an exclusive lock, or without write access to the file's directory.
//   - A follower does not move a file that it may not read and write. "lsnode status" shows how to fix the permissions.
//   - On a primary, "lsnode leave" switches over before it checks the files. If it then refuses, the host stays a
//     follower.
//   - If a signup is repeated while the host with the first file is running, the primary compares the hosts' files, as
//     for any new database. If both have rows and differ, "lsnode status" asks you to choose one.
//   - A switchover continues if the directory cannot be read, so that the primary can leave a failing disk.
package stray

import "github.com/lsnode/lsnode/internal/core/database/dbfile"

// Facts describes a file that is not a replica, and the node that has it.
type Facts struct {
	Content dbfile.Rows
	// Recent is set if the file appeared while this host was primary, or within [Window] after that, unless an
	// operator has accepted it.
	Recent bool
	// Opening is set if this node is primary and has not rejected the file.
	Opening bool
	// Registered is set if the cluster has a database of this name. Its absence proves nothing without StateCurrent.
	Registered   bool
	StateCurrent bool
	// Member is set if the directory is known to belong to this cluster, so that the node did not join by mistake.
	Member bool
}

// Verdict says how a node treats a file that is not a replica.
type Verdict int

// Results of [Decide].
const (
	Harmless   Verdict = iota // the file has no rows to lose
	Adopting                  // the primary is about to replicate the file, so a handover waits
	Superseded                // the file goes to the quarantine, and the replica takes its place
	Refused                   // the file stays in the replica's way until the operator acts
	Stranded                  // the file is probably a tenant, and a problem until it is replicated or removed
	Local                     // the file may be a cache or a copy, so the node only names it
	Unknown                   // the node cannot judge the file, and reports that
)

// Decide returns the verdict on a file that is not a replica.
func Decide(f Facts) Verdict {
	switch {
	case f.Content == dbfile.NoRows:
		return Harmless
	case f.Registered && f.Member:
		return Superseded
	case f.Registered:
		return Refused
	case !f.StateCurrent:
		return Unknown
	case !f.Recent, f.Content == dbfile.FencedRows:
		return Local
	case f.Opening:
		return Adopting
	case f.Content == dbfile.UnknownRows:
		return Unknown
	}
	return Stranded
}

// AtRisk reports whether the file may have commits that an application expects the cluster to have.
func (f Facts) AtRisk() bool {
	return f.Recent && (f.Content == dbfile.WritableRows || f.Content == dbfile.UnknownRows)
}
