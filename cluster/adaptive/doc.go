// Package adaptive implements --timing auto, which lengthens the primary's lease when renewals are late and
// shortens it when they are fast again. The lease duration and related timeouts come in three presets, called
// timing levels: lan, medium and wan. Each change of level is committed through Raft, and every node then
// adjusts its timers.
//
// The primary, which is also the Raft leader, measures its lease renewals and changes the level. A late renewal
// can cost the primary its role. The former primary then reports the delay to the new Raft leader.
//
// Before a change, the leader asks all members for their timing settings. Older versions of lsnode exit on
// reading a change of level, so the level stays the same while any member runs one. If a voter was started with
// a fixed --timing value, that value decides the level.
//
// Package lease holds the rules for choosing a level. Safety does not depend on this package. At worst, a node
// that misses a change grants or requests a lease of a different duration.
package adaptive
