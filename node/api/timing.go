package api

import "time"

// Timing describes the timing level that the responding node uses. The level determines the lease duration
// and election timeouts.
type Timing struct {
	Level   string  `json:"level"`    // "lan", "medium" or "wan"
	LeaseMS float64 `json:"lease_ms"` // duration of the primary's lease, in milliseconds
	// Fixed is true if a --timing flag sets the timing level (the lease duration and election timeouts). It is
	// false if the cluster adapts the level to the delays that it observes.
	Fixed bool `json:"fixed"`
	// Since is when the cluster last changed its timing level (the lease duration and election timeouts). It is
	// omitted if no change is recorded, or if this node's own --timing flag sets the level.
	Since time.Time `json:"since,omitzero"`
	// Reason explains why the node uses its current timing level (the lease duration and election timeouts). It
	// is omitted if the cluster has always used the default level.
	Reason string `json:"reason,omitempty"`
}

// TimingChange is one change of the cluster's timing level, which sets the lease duration and election
// timeouts.
type TimingChange struct {
	At    time.Time `json:"at"`
	Epoch uint64    `json:"epoch"`
	Level string    `json:"level"`
	Was   string    `json:"was"`
	// Fixed is true if an operator chose the Level field's value with the --timing flag. It is false if the
	// cluster chose the value automatically.
	Fixed bool `json:"fixed"`
	// Cause is why the timing level (the lease duration and election timeouts) changed:
	//   - "stall": a primary lost its role because of a delay, not a crash
	//   - "slow": lease renewals were repeatedly slow
	//   - "quiet": no lease renewal was slow for a long time
	//   - "setting": a voter's --timing flag changed
	Cause  string `json:"cause"`
	Reason string `json:"reason"` // human-readable explanation
}
