package member

import (
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// Timing groups the settings that determine how fast a cluster fails over.
type Timing struct {
	lease.Timing
	// Raft is the heartbeat and election timeout of Raft. It is 400 ms in [TimingLAN].
	Raft time.Duration
	// Archive sets the lease durations and timeouts that apply when the archive is a voter.
	Archive archivevoter.Timing
	// Auto makes the node follow the cluster's timing level (lan, medium or wan), which adapts to network
	// delays. The lan level uses the lease and Raft timeouts in this struct, and the slower levels replace
	// them. If Auto is false, the timeouts are fixed.
	Auto bool
}

// Level returns the timing level (lan, medium or wan) that corresponds to t. It picks the slowest level whose
// lease duration is at most t.Lease, or lan if there is none.
func (t Timing) Level() lease.Level { return lease.LevelOf(t.Lease) }

// The At method adapts t to the cluster's timing level: lan, medium or wan. If t.Auto is set, medium and wan
// replace the lease and Raft timeouts with presets. Otherwise the result is t.
func (t Timing) At(level lease.Level) Timing {
	if !t.Auto || level <= lease.LevelLAN {
		return t
	}
	t.Timing, t.Raft = level.Timing(), TimingWAN().Raft
	if level == lease.LevelMedium {
		t.Raft = 1500 * time.Millisecond
	}
	return t
}

// TimingAuto returns a timing that starts at the medium level and adapts to delays, up to the values of [TimingWAN].
// Its fields hold the values of [TimingLAN], which apply only if another member requires that level.
func TimingAuto() Timing {
	t := TimingLAN()
	t.Auto = true
	return t
}

// TimingLAN is for hosts a few milliseconds apart.
func TimingLAN() Timing {
	return Timing{
		Timing: lease.LevelLAN.Timing(),
		Raft:   400 * time.Millisecond,
	}
}

// TimingWAN is for hosts up to a few hundred milliseconds apart.
func TimingWAN() Timing {
	return Timing{
		Timing: lease.LevelWAN.Timing(),
		Raft:   2 * time.Second,
	}
}

// ParseTiming returns the timing of a profile: "auto", "lan" (also "") or "wan".
func ParseTiming(profile string) (Timing, error) {
	switch profile {
	case "auto":
		return TimingAuto(), nil
	case "", "lan":
		return TimingLAN(), nil
	case "wan":
		return TimingWAN(), nil
	}
	return Timing{}, fmt.Errorf("parse timing %q: must be auto, lan or wan", profile)
}

// StartTogether is the grace period after startup during which a node assumes that its peers may still be
// booting.
//
// After a power failure, for example, it gives the former primary time to come back with its newest commits
// before another node takes over.
const StartTogether = 5 * time.Second
