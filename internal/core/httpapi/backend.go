package httpapi

import (
	"context"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Backend is the node behind a [Server]. Its methods must be safe for concurrent use.
type Backend interface {
	// Status returns the node's current status. Load balancer probes call it, so it must return quickly. A
	// newly promoted node reports the primary role only once its databases are writable.
	Status(ctx context.Context) api.Status

	// Ready returns nil if the node is ready for clients. That requires a known primary and writable disks, and
	// every database must be in the state "primary" or "streaming". Otherwise the error says what is missing.
	// If the only problem is that an application has not created some databases yet, the error is an [*api.Error]
	// that lists them in Unmade. Ready neither blocks nor does I/O.
	Ready() error

	// Wait blocks until the commit at pos is visible to readers of the local database. Errors:
	// ErrUnknownDatabase, ErrLineLost, ErrUnconfirmed if the commit is too old to tell, or ctx.Err() if the
	// deadline passes first.
	Wait(ctx context.Context, db string, pos walstream.Position) error

	// Sync blocks until everything committed to the database before the call is durable on a quorum of the
	// voters. Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, or a [*api.NotSynced], whose cause is
	// usually one of these:
	//
	//   - ctx.Err(), if the deadline passes first.
	//   - ErrUnconfirmed, if this node stops being primary first.
	//   - ErrFewCopies, without waiting for the deadline, if too few replicas are reachable.
	Sync(ctx context.Context, db string) (api.Synced, error)

	// Archived blocks until everything committed to the database before the call is in the archive. Errors:
	// ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused (no archive is configured), an archive error,
	// ctx.Err().
	Archived(ctx context.Context, db string) error

	// Verify compares a database at one position across all nodes that store it. If the deep argument is true,
	// each node reads every page from disk and repairs damaged pages. Verify must be called on the primary.
	// Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ctx.Err(). Problems with a single node are
	// reported in its [api.VerifiedNode].
	Verify(ctx context.Context, db string, deep bool) (api.Verified, error)

	// Rollback restores a database's content to an earlier point, read from the archive. It commits the change
	// as a new transaction, which is replicated like any other and is durable on a quorum when Rollback
	// succeeds. The replaced state becomes a restore point, so that the rollback can be undone. If preview is
	// set, Rollback only reports what it would do. It must be called on the primary.
	//
	// Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused, an archive error, ctx.Err(). An
	// error before the commit leaves the database unchanged. An error after the commit states that the rollback
	// has happened.
	Rollback(ctx context.Context, db string, to api.Point, preview bool) (api.RolledBack, error)

	// Snapshot writes a full snapshot of a database to the archive, including everything committed before the
	// call, and blocks until it is stored. It requires the primary. Errors: ErrNotPrimary, ErrUnknownDatabase,
	// ErrNotServed, ErrRefused (no archive is configured), an archive error, ctx.Err().
	Snapshot(ctx context.Context, db string) (api.Snapshotted, error)

	// SnapshotToNewDisk is like [Backend.Snapshot], but first starts a new archive in every archive destination
	// that is empty. Normally the node refuses to write to a destination that has become empty, because its
	// disk may just be unmounted.
	SnapshotToNewDisk(ctx context.Context, db string) (api.Snapshotted, error)

	// TestArchive restores the newest archived state of a database, discards the output, and returns the TXID
	// that it reached. The restore continues even if ctx ends first. It requires the primary. Errors:
	// ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused (no archive is configured), an archive error,
	// ctx.Err().
	TestArchive(ctx context.Context, db string) (api.ArchiveTested, error)

	// Switchover transfers the primary role to the named node, or to the best candidate if the name is empty.
	// It returns once the new primary accepts writes and its application is healthy. It may be called on any node.
	// Errors: ErrNoPrimary, ErrUnknownNode, ErrRefused, ctx.Err(). A switchover that times out may still complete.
	Switchover(ctx context.Context, to string) error

	// Overview returns this node's status and the status that the other nodes report. It waits at most a second
	// for their responses, and caches them briefly.
	Overview(ctx context.Context) api.Overview

	// History returns the cluster's recent changes of primary and of its timing settings. It neither blocks nor
	// does I/O.
	History(ctx context.Context) api.History

	// Drill kills the primary's lsnode process to simulate a crash, provided that the other nodes can elect a
	// new primary. It may be called on any node, but on the primary the response may be lost. Errors:
	// ErrNoPrimary, ErrRefused, ctx.Err().
	Drill(ctx context.Context) (api.Killed, error)

	// Leave removes this node from its cluster and stops the node. A primary transfers its role first. The
	// node's replicas remain on disk, read-only. Errors: ErrNoPrimary, ErrRefused, ctx.Err().
	Leave(ctx context.Context) error

	// Remove removes another node from the cluster, by name or ID. It does not check that the node is dead. It
	// may be called on any node, and returns once the change is committed. Errors: ErrNoPrimary,
	// ErrUnknownNode, ErrRefused, ctx.Err().
	Remove(ctx context.Context, node string) error

	// RestartApp restarts the application on one host after another. It passes each intermediate step to the
	// report callback, and returns the final step. If ctx is done, it finishes the host in progress and leaves
	// the remaining hosts unchanged.
	RestartApp(ctx context.Context, req api.RestartApp, report func(api.RestartStep)) api.RestartStep

	// Once serves one "lsnode once" client. Through the callback, it tells the client what to do, such as to
	// wait or to run its command. The call blocks while that command runs. Like EndOnce, it may be called on any node.
	//
	// If ctx is done, the client is assumed to be gone. Errors: ErrRefused, ctx.Err().
	Once(ctx context.Context, ask api.Once, tell func(api.OnceStep) error) error

	// EndOnce records the result of a run-once command that was executed on this host. If the command
	// succeeded, EndOnce returns the new position of each database, by name. It omits the positions if there
	// are more than 64 databases.
	//
	// After an error, the caller must not assume that the result was recorded. Errors: ErrRefused,
	// ErrNotPrimary, ErrNotServed, ctx.Err().
	EndOnce(ctx context.Context, e api.OnceEnd) (map[string]string, error)

	Maintenance
}
