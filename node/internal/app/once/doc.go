// Package once has a command run once in the cluster, however many hosts ask for it: a
// migration of the databases before a release's application starts.
//
//	lsnode once ─▶ Run ─▶ decide ─┬▶ wait     no primary, another task, another host's run
//	 (each host)      ▲           ├▶ begin ─▶ bookmarks, state.BeginTask ─▶ the command, on the primary's host
//	                  └─ changes ─┼▶ done ──▶ wait until the copies here have what it did
//	                              └▶ fail     it has failed, or was cut off
//
// What has run is kept in the cluster's state ([state.Task]), so that it is known wherever a
// majority is. An attempt belongs to a term: once that is over it counts as cut off, and its
// end can't be recorded any more. It is recorded as done only after a majority has what it did.
//
// An attempt that was cut off or has failed begins again by itself only if the databases
// hold what they held before it. Otherwise part of it may be there, and whether it may be
// repeated only its author knows: then all hosts are told, and how to go back.
//
// What it does not do: run the command. That is the caller's, on the host that has asked.
package once
