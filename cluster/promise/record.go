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

// Limit caps a requested lease duration at this voter's saved maximum. A restarted voter waits only that long
// for earlier leases to expire, so a longer lease would be unsafe.
//
// Limit never waits for the disk. A request that is too long makes [Voter.KeepRecord] raise the maximum in the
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

// KeepRecord adjusts this voter's limit on lease durations to what primaries request, until ctx is done. It
// never sets the limit below the result of floor().
//
// A higher limit is saved to disk before it takes effect, so that a restarted voter knows how long earlier
// leases may last.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			// After a failed save, sleep for the full recordInterval. Otherwise every request for a longer
			// lease would trigger another failing write.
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

// StoreRecord recomputes this voter's limit on lease durations and saves it to disk. The limit covers all
// leases still in use, and is never less than the argument.
//
// A lower limit takes effect immediately. A higher limit takes effect only once it is saved.
func (v *Voter) StoreRecord(floor time.Duration) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.mu.Lock()
	length := v.core.NextRecord(clock.Now(), floor)
	v.mu.Unlock()
	next := record{lease: length, raised: length > v.configured}
	if !next.raised && length <= lease.LevelLAN.Timing().Lease {
		// There is no need to save a limit that is within the shortest built-in lease duration. With any
		// built-in timing, a restarted voter allows at least that long for earlier leases to expire.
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
