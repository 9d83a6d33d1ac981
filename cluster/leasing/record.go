package leasing

import (
	"context"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// Voters grant leases to the primary, up to a maximum duration that changes with demand. recordInterval is how
// often a voter recomputes and saves that maximum. A restarted voter uses the saved value to wait out its
// earlier leases.
const recordInterval = time.Second

// The Record method returns this voter's current upper limit on the duration of a primary's lease.
func (v *Voter) Record() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Record()
}

// The Limit method returns the given lease duration, capped at this voter's maximum. The cap ensures that a
// restarted voter waits long enough for its earlier leases to expire.
//
// Limit never waits for the disk. If the request exceeds the maximum, [Voter.KeepRecord] raises the maximum in
// the background.
func (v *Voter) Limit(length time.Duration) time.Duration {
	v.mu.Lock()
	covered := v.core.Limit(clock.Now(), length)
	v.mu.Unlock()
	if covered < length {
		v.recordTooShort.Notify()
	}
	return covered
}

// KeepRecord adjusts the maximum lease duration that this voter may grant, until ctx is done. It raises the
// maximum when a primary requests longer leases, and lowers it after they expire. The floor callback supplies a
// lower bound.
//
// An increase is saved to disk before it takes effect, so that a restarted voter knows how long old leases may
// last.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			// Saving the maximum lease duration failed. The channel named "short" wakes this loop whenever a
			// requested lease exceeds that maximum. Ignore the channel for one recordInterval, so that each
			// such request does not cause another failing write.
			short = nil
			if !failing {
				logger.Warn("this node cannot grant a longer lease until its data directory is writable", "error", err)
			}
		}
		failing = err != nil
		select {
		case <-short:
		case <-coalesce.After(recordInterval):
		case <-ctx.Done():
			return
		}
	}
}

// StoreRecord recomputes and saves the maximum lease duration that this voter may grant. After a restart, the
// voter waits that long for old leases to expire. The maximum covers every unexpired lease, and the floor
// argument is its lower bound.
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
		// A restarted voter uses the saved duration to wait out its old leases. Even with nothing saved, it
		// waits for the lease duration of its timing preset. LevelLAN is the shortest preset, so a duration up
		// to LevelLAN's need not be saved.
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
