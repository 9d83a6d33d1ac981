package api

import "time"

// Timing describes the timing level that the responding node uses. The level determines the lease duration
// and election timeouts.
type Timing struct {
	Level   string  `json:"level"`    // "lan", "medium" or "wan"
	LeaseMS float64 `json:"lease_ms"` // lease duration at that level, in milliseconds
	// Fixed is true if a --timing setting determines the level, and false if the level adapts.
	Fixed bool `json:"fixed"`
	// Since is when the cluster changed to this level. It is omitted if no such change is recorded, or if this
	// node's own --timing fixes the level.
	Since time.Time `json:"since,omitzero"`
	// Reason is a human-readable explanation of the level. It is omitted if the cluster has always used the
	// default level.
	Reason string `json:"reason,omitempty"`
}

// TimingChange is one change of the cluster's timing level, which sets the lease duration and election
// timeouts.
type TimingChange struct {
	At    time.Time `json:"at"`
	Epoch uint64    `json:"epoch"`
	Level string    `json:"level"`
	Was   string    `json:"was"`
	Fixed bool      `json:"fixed"` // true if a --timing setting determines the level, false if the level adapts
	// Cause is "stall" (a deposed primary returned without having restarted), "slow" (lease renewals were slow),
	// "quiet" (neither happened for a long time) or "setting" (a voter's --timing changed).
	Cause  string `json:"cause"`
	Reason string `json:"reason"` // human-readable explanation
}
