package promise

import (
	"context"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// recordInterval is how often a voter recomputes and saves its limit on lease durations. After a restart, the
// saved limit determines how long the voter waits for earlier leases to expire.
const recordInterval = time.Second

// The Record method returns this voter's current upper limit on the duration of a primary's lease.
func (v *Voter) Record() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Record()
}

// The Limit method caps a lease duration at the time that this voter would wait after a restart for old leases
// to expire. Granting a longer lease would be unsafe.
//
// Limit never waits for the disk. If length exceeds the cap, [Voter.KeepRecord] raises the cap in the
// background.
func (v *Voter) Limit(length time.Duration) time.Duration {
	v.mu.Lock()
	covered := v.core.Limit(clock.Now(), length)
	v.mu.Unlock()
	if covered < length {
		v.recordTooShort.Notify()
	}
	return covered
}

// KeepRecord maintains the maximum lease duration that this voter may grant, until ctx is done. The maximum
// tracks the durations that primaries request, and is at least floor().
//
// An increase is saved to disk before it takes effect, so that a restarted voter knows how long old leases may
// last.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			// Saving the maximum lease duration failed. Requests for a longer lease normally wake this loop to
			// save again. Ignore them for one recordInterval, so that they do not each cause a failing write.
			short = nil
			if !failing {
				logger.Warn("this node cannot grant a longer lease until its data directory is writable", "error", err)
			}
		}
		failing = err != nil
		select {
		case <-short:
		case <-aligned.After(recordInterval):
		case <-ctx.Done():
			return
		}
	}
}

// StoreRecord recomputes and saves the maximum lease duration that this voter may grant. After a restart, the
// voter waits that long for old leases to expire. The maximum is at least floor, and no unexpired lease is
// longer.
//
// A decrease takes effect immediately, an increase only once saved.
func (v *Voter) StoreRecord(floor time.Duration) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.mu.Lock()
	length := v.core.NextRecord(clock.Now(), floor)
	v.mu.Unlock()
	next := record{lease: length, raised: length > v.configured}
	if !next.raised && length <= lease.LevelLAN.Timing().Lease {
		// The saved lease duration tells a restarted voter how long to wait for old leases to expire. Every
		// built-in timing already waits at least the lan lease duration, so a value up to that need not be
		// saved.
		next = record{}
	}
	if err := v.saved.setRecord(next); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.core.Recorded(length)
	return nil
}
