// Package once coordinates a command so that it runs once in the cluster, no matter how many hosts request it.
// The typical use is a database migration before a new release of an application starts.
//
// Each host calls "lsnode once", and [Run] chooses one of four actions for the request:
//
//	lsnode once ─▶ Run ─▶ decide ─┬▶ wait:  there is no primary, another task is running, or it is another host's turn
//	 (each host)     ▲            ├▶ begin: record the database positions, then run the command on the primary's host
//	                 └─ changes ──┼▶ done:  wait until the local replicas have the command's changes
//	                              └▶ fail:  report that the command failed or was interrupted
//
// Each command is recorded as a task in the cluster state ([state.Task]), so any quorum knows what has run. An
// attempt to run it belongs to one primary's term. When the term ends, the attempt counts as interrupted and
// its result can no longer be recorded. An attempt is recorded as done only after its changes are durable on a
// quorum.
//
// An interrupted or failed attempt is retried automatically only if the databases have the same content as
// before it. Otherwise the command may have been applied in part, and only its author knows whether it is safe
// to repeat. The requests on all hosts then fail and report the point to roll back to.
//
// Whether a task has run is a fact about the databases' history. Its record therefore holds the commits that it
// produced, and rollbacks and recoveries are recorded too; see [state.State.Effect]. A successful task runs again
// only if all of its changes were undone, or for a new deploy if the request has --every-deploy. For a return to
// an earlier release, see superseded.go. If only some changes were undone, or the record is
// inconclusive, requests without --retry fail. Each node ([Local]) and the archive store a copy of the records, for a
// restart without a quorum and for a disaster recovery.
//
// Only the primary's host can run a migration. If that host restarts for an upgrade, another node becomes
// primary. The new primary may still have the old release, which lacks the migration. The upgraded node may
// therefore take the role back when its application (--exec) calls "lsnode once". See mayReclaim for the
// conditions.
//
// This package does not run the command. The caller does, on the host that made the request.
package once
