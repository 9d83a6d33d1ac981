package onecopy

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

// clearPoll is how often the primary checks whether a quorum has the noted commits. Heartbeats report that no faster.
const clearPoll = 200 * time.Millisecond

// positions maps a database to a commit.
type positions = map[string]walstream.Position

// record sets and clears the replicated record during one term. It is safe for concurrent use.
type record struct {
	// commit sets or clears the replicated record. After an error, the change may still take effect.
	commit func(ctx context.Context, serial uint64, set bool) error
	// stored returns those of the given commits that need the record no longer.
	stored func(context.Context, positions) positions
	wake   chan struct{} // signaled when the record may have been set

	// turn is held during a confirmation or a clearing, and guards the next three fields. Unlike a mutex, it lets a
	// request stop waiting.
	turn     chan struct{}
	serial   uint64 // of the last command
	set      bool   // the record is known to name only this node
	mayStand bool   // the record is not known to be clear

	mu    sync.Mutex
	noted positions // the last confirmed commit of each database, until a quorum has it; guarded by mu
}

// newRecord returns the record of a term. If it stands from an earlier term, pass the positions at which this one starts.
func newRecord(stands bool, start positions) *record {
	r := &record{wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), mayStand: stands, noted: positions{}}
	if stands {
		maps.Copy(r.noted, start)
		notify.Signal(r.wake)
	}
	return r
}

// withTurn calls do while no other confirmation or clearing is in progress.
func (r *record) withTurn(ctx context.Context, do func() error) error {
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-r.turn }()
	return do()
}

// cover returns nil once the record is set, and will stand until a quorum has the given commit.
func (r *record) cover(ctx context.Context, db string, pos walstream.Position) error {
	return r.withTurn(ctx, func() error {
		if !r.set {
			r.serial++
			r.mayStand = true
			notify.Signal(r.wake)
			if err := r.commit(ctx, r.serial, true); err != nil {
				return err
			}
			r.set = true
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if pos.Compare(r.noted[db]) > 0 {
			r.noted[db] = pos
		}
		return nil
	})
}

// run clears the record whenever a quorum has all noted commits, until ctx is done.
func (r *record) run(ctx context.Context) {
	for backoff.Until(ctx, r.wake) {
		for backoff.Sleep(ctx, clearPoll) && !r.tryClear(ctx) {
		}
	}
}

// tryClear clears the record if a quorum has all noted commits, and reports whether it is clear.
func (r *record) tryClear(ctx context.Context) (cleared bool) {
	stored := r.stored(ctx, r.pending())
	r.mu.Lock()
	maps.DeleteFunc(r.noted, func(db string, pos walstream.Position) bool { return stored[db] == pos })
	r.mu.Unlock()
	_ = r.withTurn(ctx, func() (err error) { // the caller retries
		if r.mayStand && len(r.pending()) == 0 {
			r.serial++
			r.set = false
			err = r.commit(ctx, r.serial, false)
			r.mayStand = err != nil
		}
		cleared = !r.mayStand
		return err
	})
	return cleared
}

// pending returns a copy of the noted commits.
func (r *record) pending() positions {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.noted)
}
