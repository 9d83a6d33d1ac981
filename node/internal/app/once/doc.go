// Package once coordinates a command so that it runs once in the cluster, no matter how many hosts request
// it. The typical use is a database migration before a new release of an application starts.
//
//	lsnode once ─▶ Run ─▶ decide ─┬▶ wait     no primary, another task, or running on another host
//	 (each host)     ▲            ├▶ begin ─▶ bookmarks, state.BeginTask ─▶ the command, on the primary's host
//	                 └─ changes ──┼▶ done ──▶ wait until the local replicas have its changes
//	                              └▶ fail     it failed or was interrupted
//
// Tasks are recorded in the cluster state ([state.Task]), so any quorum knows what has run. An attempt
// belongs to one term. When the term ends, the attempt counts as interrupted and its result can no longer
// be recorded. An attempt is recorded as done only after its changes are durable on a quorum.
//
// An interrupted or failed attempt is retried automatically only if the databases have the same content as
// before it. Otherwise it may have been applied in part, and only its author knows whether it is safe to
// repeat. All hosts are then informed of the failure and of the point to roll back to.
//
// A request from an application under --exec may move the primary role to its own node, under the narrow
// conditions of mayReclaim.
//
// This package does not run the command. The caller does, on the host that made the request.
package once
