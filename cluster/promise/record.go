package promise

import (
	"context"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// recordInterval is how often a voter checks whether its stored maximum lease can be lowered, and retries a
// failed write.
const recordInterval = time.Second

// Record returns the longest lease that this voter may promise now.
func (v *Voter) Record() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Record()
}

// Limit returns the lease duration capped at the maximum that is stored on disk; see [lease.Voter.Limit].
// It never waits for the disk: if the maximum is too low, [Voter.KeepRecord] raises it for a later renewal.
func (v *Voter) Limit(length time.Duration) time.Duration {
	v.mu.Lock()
	covered := v.core.Limit(clock.Now(), length)
	v.mu.Unlock()
	if covered < length {
		v.recordTooShort.Notify()
	}
	return covered
}

// KeepRecord calls [Voter.StoreRecord] whenever the stored maximum lease may have to change, until ctx is
// done. The floor function returns the lease duration of the node's current timing level.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			short = nil // Wait for the timer only. Otherwise every renewal would trigger another failing write.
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

// StoreRecord raises or lowers the stored maximum of the lease that this voter may grant, but not below
// floor. After an error the voter grants at most the lower of the old and the new value.
func (v *Voter) StoreRecord(floor time.Duration) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.mu.Lock()
	length := v.core.NextRecord(clock.Now(), floor)
	v.mu.Unlock()
	next := record{lease: length, raised: length > v.configured}
	if !next.raised && length <= lease.LevelLAN.Timing().Lease {
		// The lease is no longer than the shortest standard lease, so store no duration. A restarted voter
		// waits at least this long with every standard timing setting.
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
