package dbfile

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/batch"
)

const (
	// readPatience is how long a read waits for the capture of the commits that it may have seen. Once that has timed
	// out or failed, later reads wait for only stalledPatience.
	readPatience    = time.Second
	stalledPatience = time.Millisecond
)

// readFlusher flushes one capture on behalf of reads, which a stalled or full disk must not block. It is safe for
// concurrent use.
type readFlusher struct {
	flush   func(context.Context) error
	flushes batch.Group[struct{}]
	// stall is the channel of the last flush that timed out or failed. It is closed when reads may flush again.
	stall atomic.Pointer[chan struct{}]
}

// await flushes, but returns after readPatience at the latest. The flush continues until it ends or term is done.
func (f *readFlusher) await(term context.Context) {
	if stall := f.stall.Load(); stall != nil {
		select {
		case <-*stall:
			f.stall.CompareAndSwap(stall, nil)
		case <-time.After(stalledPatience):
			return
		}
	}
	result, over := make(chan error, 1), make(chan struct{})
	go func() { // no context interrupts a write to a stalled disk
		defer close(over)
		_, err := f.flushes.Do(term, func() (struct{}, error) { return struct{}{}, f.flushInTurns(term) })
		if result <- err; err != nil {
			backoff.Sleep(term, readPatience) // every attempt reads the whole backlog
		}
	}()
	select {
	case err := <-result:
		if err == nil {
			return
		}
	case <-time.After(readPatience):
	}
	f.stall.Store(&over)
}

// flushInTurns limits each attempt, because a flush that waits for the write lock keeps capture from closing.
func (f *readFlusher) flushInTurns(term context.Context) error {
	for {
		turn, cancel := context.WithTimeout(term, readPatience)
		err := f.flush(turn)
		expired := errors.Is(err, context.DeadlineExceeded) && turn.Err() != nil && term.Err() == nil
		cancel()
		if !expired {
			return err
		}
	}
}
