// Package life applies a random sequence of ordinary operator actions to one cluster while applications write.
// One run of such a sequence is called a "life".
//
//	seed ─▶ action ─▶ checks ─▶ action ─▶ checks ─▶ … ─▶ all replicas are equal
//
// After each action, the package checks the following:
//
//   - Writes succeed, and every running node is ready and reports an accurate status.
//   - A commit that an earlier check found replicated is still on every running node. Only a deliberate
//     rollback may remove it.
//   - Every other successful commit can be found: on all running nodes, in quarantine, or on a lost or stopped
//     host. Commits that an action may have discarded are exempt.
//   - The archive, if there is one, restores the latest state and an earlier one. This is checked a third of
//     the time.
//   - After every successful "sync --archived", a plain restore has all commits that the primary had before.
//   - Every restore point within the longest retention that a member asks for still restores. The nodes have
//     differing archive settings. The oldest such point is checked after each action, and all of them at the end.
//   - No node keeps logging the same warning or error.
//
// If there is an archive, an "lsnode restore --follow" process also maintains a replica from it. The test
// sometimes makes the archive hang for that process, or shows the process an old state of the archive. The
// replica must never understate its lag, and must catch up whenever it can read the current archive.
//
// A seed reproduces the sequence of actions, but not process scheduling. A failed sequence is printed as text
// such as "archive:switchover.3,kill.9", which can be shortened by hand and passed to the -life flag. The word
// before the colon is the cluster configuration: "archive" with an archive, "bare" without one. The actions
// follow, each with the seed for its own random choices.
//
// Package chaos injects one kind of failure at a time under load. This package instead follows the manual's
// procedures, and each action starts from the state that the previous ones left behind.
//
//	go run ./testcluster/chaos/life/run [-seed N] [-lives N] [-acts N] [-parallel N] [-life TEXT] [-only NAMES]
//
// To add an action, write a function and add an entry to the actions table. The function need not wait for the
// cluster to recover, because the checks do. If it discards commits on purpose, it must update the database's
// ledger, which lists the commits that the checks expect to find.
package life
