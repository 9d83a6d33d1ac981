package life

import (
	"context"
	"time"
)

// clockOffsets lists the offsets that skewClock chooses from.
var clockOffsets = []time.Duration{0, time.Second, -time.Second, time.Minute, -time.Minute, 25 * time.Hour, -25 * time.Hour}

// skewClock sets the wall clock of a random node to the real time plus a random offset, possibly zero. The
// offset lasts until the node restarts or its clock is set again.
func (l *life) skewClock(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	return setClock(n, clockOffsets[l.rng.IntN(len(clockOffsets))])
}
