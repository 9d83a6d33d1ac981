// Package adaptive implements --timing auto, which lengthens the primary's lease when renewals are late and
// shortens it when they are fast again. The lease duration and related timeouts come in three presets, called
// timing levels: lan, medium and wan. Each change of level is committed through Raft, and every node then
// adjusts its timers. A cluster starts at medium, and uses lan only if a member requires it.
//
// The primary, which is also the Raft leader, measures its lease renewals and changes the level. A late renewal
// can cost the primary its role. The former primary then reports the delay to the new Raft leader.
//
// Renewals show only the fastest quorum, and only while there is a primary. The voters and the hosts that are about
// to vote therefore also poll each other and measure the round trips. The Raft leader, primary or not, raises the
// level to suit the slowest link. A node with a slow link, or whose elections time out, lengthens its own Raft
// timers without waiting for a leader.
//
// Votes are stored on disk, so every node also extends its election timeout for the voters' typical fsync time,
// whatever its --timing setting.
//
// The polls also return each member's --timing setting. If a voter has a fixed value, that value decides the level.
//
// Packages lease and pacing hold the rules for choosing a level. Safety does not depend on this package. At worst,
// a node that misses a change grants or requests a lease of a different duration.
//
// # Slow disks
//
// lsnode extends the election timeout by four times the slowest voter's fsync time, but by at most 5 s. It uses the
// median of the last five fsyncs, so a single freeze has no effect. A switchover needs about 20 fsyncs in a row, during
// which writes pause.
package adaptive
