// Package sim contains deterministic simulation tests of elections, the sync barrier and voter changes.
// They run the pure packages state, lease and promote inside a small model of Raft, the log and
// acknowledgements. Messages are lost, delayed, reordered and duplicated; nodes crash and lose unsynced
// data; clocks drift; elections are forced at any time; a deposed leader finds out late; fencing is slow;
// and the requester of a voter change may give up before it completes. A seed determines the whole run,
// which is called a schedule.
//
//	event queue (true time) ──▶ node: Raft, Voter, Holder, log ──▶ messages ──▶ event queue
//	                                   │
//	                            committed entries ──▶ state.Apply
//
// The simulation checks that no two nodes may write at the same time (an application can write until the
// lease expires, even if lsnode has died), that Raft commits only one entry per index, that no epoch has
// two primaries, and that a new primary has every position that a sync could have acknowledged.
//
// Each safety rule can be disabled by a field of rules, and a test shows that the simulation then finds a
// violation. With LSNODE_LONG=1, the tests run 400,000 schedules with all rules enabled, and search for
// each violation from seed 0. Otherwise they start with the seed that the long run found, because some
// violations appear in only one of tens of thousands of schedules.
//
// Two rules each suffice to prevent the scenario of figure 8 in the Raft paper: a sync counts only
// positions of the current epoch, and only positions on the timeline compete in a promotion. The scenario
// occurs when both are disabled.
//
// Further tests cover these situations:
//   - A running node's disk is cloned and the clone starts (twin_test.go). While some node can reach both
//     instances, the clone neither votes nor promises. If a partition hides them from each other, the
//     member votes twice, and a test shows the consequences.
//   - A cluster is bootstrapped from its archive while the old cluster still runs (lives_test.go). Each
//     such incarnation is called a life. A failover is a single event there; the subjects are archive
//     ownership, the lives' epochs and the result of a restore.
//   - The hosts that a recovery dropped return together, while the recovered host and the archive come and
//     go (split_test.go). An election is a single event there too.
//   - The archive votes alongside two hosts while hosts are added, removed and replaced
//     (archivevoter_test.go). It has a new identity and no data each time it becomes a voter. Package two
//     tests its decision rules.
//
// Adaptive timing has a smaller model of its own (levels_test.go) around the same lease code. The level
// changes at any time, nodes learn of it late or never, writes of a voter's record are slow, fail or are
// cut off by a crash, and nodes restart with another setting or an older binary. Each of its safety rules
// is removed once as well. Raft's timers and the rule that chooses the level affect only availability, and
// are not modelled.
//
// The main simulation does not model Raft snapshots, multiple databases, failed fences, or anything that
// package cluster tests with real sockets.
package sim
