// Package leaselevel holds the rules by which a node chooses a timing level without a working primary: from the round
// trips between the voters, and from elections that time out. Package lease has the rules that use a primary's
// lease renewals. The package is pure; times are readings of the node's monotonic clock.
package leaselevel

import (
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
)

// Floor is the level at which automatic timing starts, and below which it never falls. A failover undoes the commits
// that were not replicated yet, so the first pause of a second must not cause one.
const Floor = lease.LevelMedium

// Counts reports whether a member's latency and --timing setting affect the cluster's level. Any voter may be part
// of the quorum that survives a failure, and a joining host must hold a lease before it can vote. A read replica
// never counts.
func Counts(n state.Node, voter bool) bool { return voter || !n.Nonvoter }

// ForRoundTrip returns the lowest level at which lease renewals over a link with the given round trip are not slow.
// A lease counts from when its renewal was sent, and the next renewal starts after the response, so each renewal
// is late by two round trips.
func ForRoundTrip(roundTrip time.Duration) lease.Level {
	level := lease.LevelLAN
	for level < lease.LevelWAN && level.Timing().Slow(2*roundTrip) {
		level++
	}
	return level
}

// The first two limits are multiples of Raft's timeout.
const (
	// stableAfter is how long a leader must last to end a series of failed elections. A follower notices the loss
	// of its leader within three timeouts.
	stableAfter = 4
	// patience is the total time without a leader after which the timers are too short. It covers several split
	// votes, so that an ordinary failover never reaches it.
	patience = 8
	// hold is how long lengthened timers stay in force once elections work. The leader raises the cluster's level
	// in that time.
	hold = time.Minute
)

// Sample is a voter's view of the elections at one moment.
type Sample struct {
	Term    uint64 // the Raft term of the known leader, or zero if there is none
	Primary uint64 // the epoch of the newest primary
	// Reachable is true if a quorum responds. Without a quorum, longer timers would only delay the recovery.
	Reachable bool
	Level     lease.Level   // the level of the Raft timers in force
	Timeout   time.Duration // Raft's election timeout at that level
}

// Elections lengthens a voter's own Raft timers when its elections time out. Only a leader can change the cluster's
// level, so that level cannot help while no election succeeds. The zero value is ready to use.
type Elections struct {
	level      lease.Level
	last       Sample
	lastAt     time.Duration
	termSince  time.Duration
	leaderless time.Duration // the time without a leader since elections last worked
	troubleAt  time.Duration // when a reachable quorum last had no leader
}

// Observe records a sample and returns the minimum level for this voter's Raft timers. While there is no leader,
// call it at least once per election timeout.
func (e *Elections) Observe(now time.Duration, s Sample) lease.Level {
	if s.Term != e.last.Term {
		e.termSince = now
	}
	switch {
	case !s.Reachable || s.Primary != e.last.Primary || s.Term != 0 && now-e.termSince >= stableAfter*s.Timeout:
		e.leaderless = 0
	case e.last.Term == 0 && e.last.Reachable:
		// A longer gap between samples means that this process was suspended.
		e.leaderless += min(now-e.lastAt, s.Timeout)
		e.troubleAt = now
	}
	switch {
	case e.leaderless >= patience*s.Timeout:
		e.level, e.leaderless = min(s.Level+1, lease.LevelWAN), 0
	case now-e.troubleAt > hold:
		e.level = lease.LevelLAN
	}
	e.last, e.lastAt = s, now
	return e.level
}
