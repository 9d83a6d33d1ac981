// Package adaptive implements --timing auto, which lengthens the primary's lease when renewals are late and
// shortens it when they are fast again. The lease duration and related timeouts come in three presets, called
// timing levels: lan, medium and wan. The package commits each change of level to the replicated state. Each
// node then updates its Raft timers and the maximum lease duration stored on its disk.
//
// Only the Raft leader changes the level. The primary observes its own lease renewals, and a deposed primary
// reports late renewals to the next leader. Before each change the leader asks all members for their timing
// settings, for two reasons. An older binary would exit on reading the change from the Raft log. And a voter
// with an explicit --timing setting pins the level.
//
// Package lease holds the rules for choosing a level. Safety does not depend on this package: a node that
// learns of a change late, or never, only grants or requests a lease of another length.
package adaptive
