// Package sim tries the logic of elections, of the sync barrier and of changes of
// the voters (the pure packages state, lease and promote, with a small model of
// Raft, log and acknowledgement around them) against an adversary, in its tests:
// messages are lost, delayed, reordered and duplicated, nodes crash and lose what
// was not synced, clocks run at different rates, elections are forced at any time,
// the old leader hears late, databases take long to close, and who asks for a
// change of voters goes away before it is made. Everything follows from a seed.
//
//	event queue (true time) ──▶ node: Raft, Voter, Holder, log ──▶ messages ──▶ event queue
//	                                   │
//	                            committed entries ──▶ state.Apply
//
// After every event it checks that no two nodes may write at once (an application
// goes on until its lease ends although lsnode has died), that Raft commits one
// entry at one index, that no epoch has two primaries, and that a new primary has
// every position that a sync could have answered. Each rule that the logic rests
// on can be taken out, as a field of rules, and a test for each shows that the
// simulation then finds a violation. The long selection (LSNODE_LONG=1) tries four
// hundred thousand schedules with all rules, and looks for each violation from the
// first seed on; the short one begins with the seed that the long one has found,
// since some violations show in one of twenty thousand schedules only.
//
// That a sync counts only positions of the current epoch, and that only positions
// on the history's line compete, keep Raft's figure 8 away each by itself; it
// comes when both are taken out.
//
// Two things that operators cause are tried as well. One node's disk is copied while it
// runs, and the copy starts (twin_test.go): while any node sees both bodies the second
// one neither votes nor promises; where a partition hides them the member does so twice,
// and a test shows what comes of it. And a cluster is begun anew from its archive while
// the old one lives on (lives_test.go): there a change of primary is one event, and what
// is tried is the archive's owner, the lives' epochs, and what a restore takes.
//
// A third is a recovery after which the dropped hosts return together (split_test.go), while the
// recovered host and the archive come and go. There too an election is one event.
//
// So is an archive that votes beside two hosts (absent_test.go), while hosts come, go and
// are replaced: as a voter that is another one each time, and that begins with nothing.
// By which rules it decides is tried in package two.
//
// Adaptive timing has a smaller model of its own (levels_test.go) around the same lease code. The level changes at
// any time, nodes learn of it late or never, writes of a voter's record are slow, fail or are cut off by a crash, and
// nodes restart with another setting or an older binary. Each of its safety rules is removed once as well. Raft's
// timers and the rule that chooses the level affect only availability, and are not modelled.
//
// What it leaves out: Raft's snapshots, several databases, fences that fail, and
// everything that package cluster's own tests try with real sockets.
package sim
