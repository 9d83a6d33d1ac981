package dbfile

import (
	"context"
	"sync"
	"time"
)

// Turns has few databases opened, settled or closed at a time. Where there are hundreds, what keeps
// the lease would wait behind all of them for a processor. The zero value lets everybody in.
type Turns chan struct{}

const (
	// atOnce is how many are.
	atOnce = 4
	// turnAtMost is how long one that waits for something else keeps others waiting.
	turnAtMost = 200 * time.Millisecond
)

// NewTurns returns some.
func NewTurns() Turns { return make(Turns, atOnce) }

// Whole is a turn that is given back only when all is done: copies are fetched that way, since no
// other node serves more of them at a time.
func (t Turns) Whole(ctx context.Context) (done func(), err error) {
	if t == nil {
		return func() {}, nil
	}
	select {
	case t <- struct{}{}:
		return func() { <-t }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Take waits for a turn, until ctx ends. done gives it back.
func (t Turns) Take(ctx context.Context) (done func()) {
	back, err := t.Whole(ctx)
	if err != nil {
		return func() {}
	}
	end := sync.OnceFunc(back)
	late := time.AfterFunc(turnAtMost, end)
	return func() {
		late.Stop()
		end()
	}
}
