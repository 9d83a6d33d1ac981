package promise

import (
	"context"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// recordInterval is how often a voter refreshes the maximum lease duration that it stores on disk. The refresh
// lowers the maximum once long leases are no longer in use, and retries a failed write.
const recordInterval = time.Second

// Record returns the longest lease duration that this voter may currently grant to a primary.
func (v *Voter) Record() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Record()
}

// Limit returns how much of the requested lease duration this voter may grant. A grant must not exceed the
// maximum stored on disk, because that is how long the voter waits for its grants to expire after a restart.
//
// Limit never waits for the disk. If the request exceeds the maximum, [Voter.KeepRecord] raises the maximum in
// the background for later renewals.
func (v *Voter) Limit(length time.Duration) time.Duration {
	v.mu.Lock()
	covered := v.core.Limit(clock.Now(), length)
	v.mu.Unlock()
	if covered < length {
		v.recordTooShort.Notify()
	}
	return covered
}

// KeepRecord keeps this voter's maximum lease duration up to date on disk, until ctx is done. A voter must
// store a longer duration before granting it, so that it knows how long to wait after a restart.
//
// KeepRecord runs periodically, and also when a primary requests more than the maximum. The floor callback
// returns the lowest value to store.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			// Saving the maximum lease duration failed. Retry only on the timer. Otherwise each request for a
			// longer lease would wake this loop and cause another failing write.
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

// StoreRecord recomputes the longest lease duration that this voter may grant, and saves it to disk. The new
// maximum is long enough for all leases still in use, and is at least the given floor. If the write fails, the
// maximum may fall but does not rise.
func (v *Voter) StoreRecord(floor time.Duration) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.mu.Lock()
	length := v.core.NextRecord(clock.Now(), floor)
	v.mu.Unlock()
	next := record{lease: length, raised: length > v.configured}
	if !next.raised && length <= lease.LevelLAN.Timing().Lease {
		// A restarted voter always waits at least as long as a LAN lease, the shortest built-in lease. A lease
		// duration this short therefore does not need to be saved.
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
