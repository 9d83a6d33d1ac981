package leasing

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// ErrPromised means that a voter rejects a request as outdated, usually because it has already accepted a
// candidate with a higher epoch.
var ErrPromised = errors.New("a higher epoch has been promised")

// Voter wraps a [lease.Voter] with a clock, a lock and durable storage. It is safe for concurrent use.
type Voter struct {
	// The changed notifier fires when a primary reports that it has stopped writing, or when this node stops
	// being primary. It wakes the [Voter.Ask] calls that are waiting for a lease to expire.
	changed notify.Notifier
	// The recordTooShort notifier fires when a requested lease exceeds this voter's maximum lease duration.
	// Raising the maximum can require a disk write. The notifier wakes [Voter.KeepRecord] to do that work in
	// the background.
	recordTooShort notify.Notifier
	configured     time.Duration // the configured lease duration

	mu   sync.Mutex
	core *lease.Voter // guarded by mu

	saveMu sync.Mutex // held while promise.json is written; acquired before mu
	saved  *promises  // guarded by saveMu
}

// OpenVoter loads the highest promised epoch and the maximum lease duration from the data directory. A lease
// that the voter granted before the restart may still be valid. The voter therefore makes candidates wait for
// the stored or the configured lease duration, whichever is longer, counted from this call.
func OpenVoter(dataDir string, timing lease.Timing) (*Voter, error) {
	saved, err := openPromises(dataDir)
	if err != nil {
		return nil, err
	}
	core := lease.NewVoter(timing, saved.highest(), clock.Now())
	core.Restore(saved.record.lease)
	return &Voter{core: core, saved: saved, configured: timing.Lease}, nil
}

// Promised returns the highest epoch in which this voter has supported a candidate for primary. The node must
// reject everything from lower epochs.
func (v *Voter) Promised() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Promised()
}

// Renew handles a primary's lease renewal and reports whether the voter grants it; see [lease.Voter.Renew].
func (v *Voter) Renew(epoch uint64, length time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Renew(clock.Now(), epoch, length)
}

// BecomePrimary records that this node may write in epoch from now on.
func (v *Voter) BecomePrimary(epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.core.BecomePrimary(epoch)
}

// The Deposed method records that this node is no longer primary, but that its databases may still be writable.
// This node then votes for no candidate until its own lease expires or [Voter.Fenced] reports that writes have
// stopped.
func (v *Voter) Deposed() {
	v.mu.Lock()
	v.core.Deposed(clock.Now())
	v.mu.Unlock()
	v.changed.Notify()
}

// Fenced tells the voter that writes have stopped permanently in the given epoch and all earlier ones.
// Candidates then do not have to wait for the leases of those epochs to expire.
func (v *Voter) Fenced(epoch uint64) {
	v.mu.Lock()
	v.core.Fenced(epoch)
	v.mu.Unlock()
	v.changed.Notify()
}

// FencedUpTo returns the highest epoch whose primary is known to have stopped writing permanently.
func (v *Voter) FencedUpTo() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.FencedUpTo()
}

// The Ask method handles a vote request from a candidate for primary. It waits until the previous primary has
// stopped writing or lost its lease. Then it durably promises to reject all epochs below the candidate's. It
// returns ErrPromised if this voter has already accepted a higher epoch.
//
// The parameter "newest" is the previous primary's epoch. Set "alone" if this node is the only voter, in which
// case no other node can hold a lease.
func (v *Voter) Ask(ctx context.Context, epoch, newest uint64, alone bool) error {
	for {
		changed := v.changed.Next()
		d := v.decide(epoch, newest, alone)
		switch {
		case d.Refuse:
			return fmt.Errorf("promise epoch %d: %w: %d", epoch, ErrPromised, v.Promised())
		case d.Answer:
			return v.save(epoch)
		}
		select {
		case <-time.After(d.Wait):
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for promises to expire: %w", ctx.Err())
		}
	}
}

func (v *Voter) decide(epoch, newest uint64, alone bool) lease.Decision {
	v.mu.Lock()
	defer v.mu.Unlock()
	if alone {
		v.core.Fenced(newest)
	}
	return v.core.Ask(clock.Now(), epoch, newest)
}

// save writes to disk this voter's promise to reject all epochs below the given one. It never lowers the stored
// epoch.
func (v *Voter) save(epoch uint64) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	if epoch <= v.saved.highest() {
		return nil
	}
	return v.saved.storeEpoch(epoch)
}
