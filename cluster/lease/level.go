package lease

import (
	"fmt"
	"slices"
	"time"
)

// Level is a preset of the lease duration, renewal interval and safety margin. A higher level has a longer
// lease. It survives longer stalls, but takes longer to replace a primary that has crashed.
type Level int

// The timing levels are presets for the primary's lease, listed from the shortest lease to the longest.
const (
	LevelLAN Level = iota
	LevelMedium
	LevelWAN
)

var levelNames = []string{"lan", "medium", "wan"}

// Timing returns the level's lease timing.
func (l Level) Timing() Timing {
	const ms = time.Millisecond
	switch {
	case l <= LevelLAN:
		return Timing{Renewal: 100 * ms, Lease: 600 * ms, Margin: 100 * ms}
	case l == LevelMedium:
		return Timing{Renewal: 250 * ms, Lease: 2000 * ms, Margin: 250 * ms}
	}
	return Timing{Renewal: 500 * ms, Lease: 4000 * ms, Margin: 500 * ms}
}

// LevelOf returns the highest level whose lease is no longer than the given one, or [LevelLAN] if there is none.
func LevelOf(lease time.Duration) Level {
	l := LevelWAN
	for l > LevelLAN && l.Timing().Lease > lease {
		l--
	}
	return l
}

// String returns "lan", "medium" or "wan".
func (l Level) String() string { return levelNames[min(max(l, LevelLAN), LevelWAN)] }

// MarshalText encodes a level by name, so that stored levels keep their meaning if another one is added.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText is the inverse of [Level.MarshalText].
func (l *Level) UnmarshalText(text []byte) error {
	i := slices.Index(levelNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown timing level %.32q", text)
	}
	*l = Level(i)
	return nil
}
