package promise

import (
	"context"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// recordInterval is how often a voter updates the value on disk that limits the length of the leases it grants.
// The periodic update lowers a limit that is no longer needed, and retries a failed write.
const recordInterval = time.Second

// Record returns the longest lease that this voter may promise now.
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

// KeepRecord maintains the value on disk that limits the length of the leases this voter grants, until ctx is
// done. It updates that limit periodically, and immediately when a renewal requests a longer lease. The floor
// function returns the lease duration that the node currently uses; the limit never falls below it.
func (v *Voter) KeepRecord(ctx context.Context, floor func() time.Duration, logger *slog.Logger) {
	for failing := false; ; {
		short := v.recordTooShort.Next()
		err := v.StoreRecord(floor())
		if err != nil {
			// Retry the failed write only after recordInterval. Otherwise every request for a longer lease
			// would trigger another failing write.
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

// StoreRecord updates the value on disk that limits the length of the leases this voter grants. The new limit
// covers the floor argument, the configured lease, and every lease that was requested or granted and has not
// expired. After an error, the lower of the old and the new limit applies.
func (v *Voter) StoreRecord(floor time.Duration) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.mu.Lock()
	length := v.core.NextRecord(clock.Now(), floor)
	v.mu.Unlock()
	next := record{lease: length, raised: length > v.configured}
	if !next.raised && length <= lease.LevelLAN.Timing().Lease {
		// Store no duration. It would only tell a restarted voter how long to wait for its earlier grants to
		// expire, and every built-in timing (lan, medium, wan) waits at least this long anyway.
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
