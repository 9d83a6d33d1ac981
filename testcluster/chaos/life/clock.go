package life

import (
	"context"
	"time"
)

// clockOffsets lists the offsets that skewClock chooses from.
var jumps = []time.Duration{0, time.Second, -time.Second, time.Minute, -time.Minute, 25 * time.Hour, -25 * time.Hour}

// skewClock sets a random node's wall clock to a random offset, possibly zero. The offset lasts until the
// node restarts.
func (l *life) clock(ctx context.Context) error {
	n, err := l.any(ctx)
	if err != nil {
		return err
	}
	return setClock(n, jumps[l.rng.IntN(len(jumps))])
}
