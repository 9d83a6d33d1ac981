package promise

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/walstream/notify"
)

// ErrPromised means that a voter rejects a request as outdated, usually because it has already accepted a
// candidate with a higher epoch.
var ErrPromised = errors.New("a higher epoch has been promised")

// Voter wraps a [lease.Voter] with a clock, a lock and durable storage. It is safe for concurrent use.
type Voter struct {
	// changed is notified when a primary reports that it has stopped writing, or when this node's own term as
	// primary ends. It wakes candidates' requests that are blocked in Ask.
	changed notify.Notifier
	// recordTooShort is notified when a primary requests a longer lease than the maximum stored on disk, so
	// that KeepRecord raises that maximum.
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

// Promised returns the highest candidate epoch that [Voter.Ask] has accepted. The node must not accept
// anything from a lower epoch.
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

// Deposed records that this node's term as primary has ended while some databases may still be writable.
func (v *Voter) Deposed() {
	v.mu.Lock()
	v.core.Deposed(clock.Now())
	v.mu.Unlock()
	v.changed.Notify()
}

// Fenced records a primary's notice that nothing can be written in epoch or any lower one.
func (v *Voter) Fenced(epoch uint64) {
	v.mu.Lock()
	v.core.Fenced(epoch)
	v.mu.Unlock()
	v.changed.Notify()
}

// FencedUpTo returns the highest epoch in which no primary can write any more, as reported to
// [Voter.Fenced].
func (v *Voter) FencedUpTo() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.FencedUpTo()
}

// Ask blocks until the voter may report its database positions to the candidate for epoch. The newest
// argument is the epoch of the last primary that the candidate knows of. If Ask returns nil, the promise to
// reject lower epochs is durable and the response may be sent. The error wraps ErrPromised if a higher epoch
// has been promised.
//
// The alone flag skips the wait for earlier leases to expire. It is for a sole voter's own request, since no
// other node can hold a lease.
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

// save durably stores the epoch below which this node rejects all primaries, unless the stored epoch is at
// least as high.
func (v *Voter) save(epoch uint64) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	if epoch <= v.saved.highest() {
		return nil
	}
	return v.saved.storeEpoch(epoch)
}
