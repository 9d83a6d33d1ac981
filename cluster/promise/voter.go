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

// ErrPromised is returned for a request below an epoch that was answered.
var ErrPromised = errors.New("a higher epoch has been answered")

// Voter does what lease.Voter decides. Safe for concurrent use.
type Voter struct {
	changed    notify.Notifier // something was fenced, or a term ended
	short      notify.Notifier // a renewal asked for more than the record covers
	configured time.Duration   // the lease of the node's own timing

	mu   sync.Mutex
	core *lease.Voter // guarded by mu

	saveMu sync.Mutex // held while the file is written; taken before mu
	saved  *promises  // guarded by saveMu
}

// OpenVoter reads what was promised. The process is taken to start now.
func OpenVoter(dataDir string, timing lease.Timing) (*Voter, error) {
	saved, err := openPromises(dataDir)
	if err != nil {
		return nil, err
	}
	core := lease.NewVoter(timing, saved.highest(), clock.Now())
	core.Restore(saved.record.lease)
	return &Voter{core: core, saved: saved, configured: timing.Lease}, nil
}

// Promised returns the highest epoch answered: nothing lower may be accepted.
func (v *Voter) Promised() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Promised()
}

// Renew answers a renewal.
func (v *Voter) Renew(epoch uint64, length time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.Renew(clock.Now(), epoch, length)
}

// BecomePrimary says that this node may write from now on.
func (v *Voter) BecomePrimary(epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.core.BecomePrimary(epoch)
}

// Deposed says that this node's term as primary has ended without all being fenced.
func (v *Voter) Deposed() {
	v.mu.Lock()
	v.core.Deposed(clock.Now())
	v.mu.Unlock()
	v.changed.Notify()
}

// Fenced takes the primary's word.
func (v *Voter) Fenced(epoch uint64) {
	v.mu.Lock()
	v.core.Fenced(epoch)
	v.mu.Unlock()
	v.changed.Notify()
}

// FencedUpTo returns the newest epoch that is known to be fenced.
func (v *Voter) FencedUpTo() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.core.FencedUpTo()
}

// Ask waits until a position request may be answered, of a candidate that knows of
// primaries up to the epoch newest. On return without error the promise is durable, and so
// the answer may leave. alone skips the wait, for the sole voter's own request: nobody else
// can have been promised anything that matters. ErrPromised is wrapped if a higher epoch
// has been answered.
func (v *Voter) Ask(ctx context.Context, epoch, newest uint64, alone bool) error {
	for {
		changed := v.changed.Next()
		d := v.decide(epoch, newest, alone)
		switch {
		case d.Refuse:
			return fmt.Errorf("answer epoch %d: %w: %d", epoch, ErrPromised, v.Promised())
		case d.Answer:
			return v.save(epoch)
		}
		select {
		case <-time.After(d.Wait):
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for promises to end: %w", ctx.Err())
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

// save makes a promise durable.
func (v *Voter) save(epoch uint64) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	if epoch <= v.saved.highest() {
		return nil
	}
	return v.saved.keep(epoch)
}
