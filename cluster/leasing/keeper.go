package leasing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// ErrLeaseLost means that the primary no longer holds its lease, which ends its term. Usually a quorum did
// not renew the lease in time.
var ErrLeaseLost = errors.New("the lease was not renewed by a majority of voters in time")

// Keeper maintains a primary's lease for one epoch by regularly asking the cluster's members to renew it. It is
// safe for concurrent use.
//
// It asks non-voters as well, so that their renewals count as soon as they become voters.
type Keeper struct {
	epoch  uint64
	self   string
	began  time.Duration
	timing func() lease.Timing // returns the lease timing that is in force now
	logger *slog.Logger
	renew  RenewFunc
	// The changed notifier fires when a renewal moves the lease deadline, and on calls such as SetMembers and
	// Resign. Raft can change its voters without firing it, so detecting that requires polling.
	changed notify.Notifier
	// Publish is an optional callback that receives each new lease deadline. It runs with locks held. Set it
	// before the first call to SetMembers.
	//
	// If this node is the only voter, the callback receives [lease.Forever]. No other node can take over, so
	// the databases can safely stay writable even after this node steps down.
	Publish func(epoch uint64, deadline time.Duration)
	// PublishTiming is an optional callback that receives each new lease deadline, along with the lease's
	// duration and safety margin. It runs with the Keeper's mutex held. Set it before the first call to
	// SetMembers.
	PublishTiming func(epoch uint64, deadline time.Duration, timing lease.Timing)
	// Delayed is an optional callback that receives the delay of each renewal that extends the lease. It runs
	// with the Keeper's mutex held. Set it before the first call to SetMembers.
	//
	// It is not called in these cases:
	//   - for the first renewal
	//   - right after the lease settings change
	//   - in a cluster with one voter
	Delayed func(delay time.Duration)

	mu     vtime.Mutex
	holder *lease.Holder // guarded by mu
	// The voters callback returns the current Raft voters, including uncommitted changes. Its second result is
	// false once this primary's Raft term is over, because a newer leader may have changed the voters. Guarded
	// by mu.
	voters  func() ([]string, bool)
	members []string // IDs of the nodes that receive lease renewals; guarded by mu
	// unheardSince is the assumed time of the last contact with another voter, until such a voter grants a
	// lease renewal. It starts as the Keeper's creation time, and [Keeper.Unheard] moves it back.
	// [Keeper.HeardOther] uses it to help detect outages. Guarded by mu.
	unheardSince time.Duration
	// In a two-host cluster, a lease written to the archive counts as a third voter's grant. archiveIgnored
	// stops that grant from counting. [Keeper.Strike] sets the flag when the primary no longer needs the grant
	// and is about to erase it. Guarded by mu.
	archiveIgnored bool

	// published is the lease deadline that was last reported to the Publish callbacks. It is valid if
	// hasPublished is set. Both are guarded by mu.
	published    time.Duration
	hasPublished bool
	delays       delays
}

// RenewFunc asks one member to grant a lease of the given length, and returns the length that was granted,
// which may be shorter.
type RenewFunc func(ctx context.Context, node string, length time.Duration) (granted time.Duration, err error)

// NewKeeper returns a Keeper that maintains this node's lease as primary in the given epoch, using a fixed
// lease duration. Once Run is called, the Keeper regularly calls renew with the ID of each node. That function
// must return nil only if the node has granted the full duration.
func NewKeeper(epoch uint64, self string, timing lease.Timing, logger *slog.Logger,
	renew func(context.Context, string) error) *Keeper {
	return NewAdaptiveKeeper(epoch, self, func() lease.Timing { return timing }, logger,
		func(ctx context.Context, node string, length time.Duration) (time.Duration, error) {
			return length, renew(ctx, node)
		})
}

// NewAdaptiveKeeper is like [NewKeeper], but the lease settings may change between renewals. The timing
// function returns the current settings. It may be called with locks held.
func NewAdaptiveKeeper(epoch uint64, self string, timing func() lease.Timing, logger *slog.Logger,
	renew RenewFunc) *Keeper {
	return &Keeper{
		epoch: epoch, self: self, began: clock.Now(), timing: timing, logger: logger, renew: renew,
		holder:       lease.NewHolder(epoch, self, timing()),
		unheardSince: clock.Now(),
	}
}

// SetMembers sets the nodes that the Keeper asks to renew the lease, and a callback that lists the current Raft
// voters. The callback's second result must be false once this primary's Raft term is over. The lease then ends
// permanently.
//
// The callback runs on every lease check, because Raft can change its voters at any moment. A cached list would
// be unsafe: after two membership changes, an old quorum need not overlap a current one.
func (k *Keeper) SetMembers(voters func() ([]string, bool), all []string) {
	k.change(func() { k.voters, k.members = voters, all })
}

// change calls the given function with mu held. It then reports any new lease deadline to the Publish
// callbacks, and wakes the goroutines that wait for a change.
func (k *Keeper) change(do func()) {
	k.mu.Lock()
	do()
	k.untilLocked()
	k.mu.Unlock()
	k.changed.Notify()
}

// Run renews the lease until ctx is done, and returns after all renewal goroutines have exited.
func (k *Keeper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[string]context.CancelFunc{}
	for {
		changed := k.changed.Next()
		k.mu.Lock()
		members := k.members
		k.mu.Unlock()
		for _, m := range members {
			if running[m] == nil {
				renewing, cancel := context.WithCancel(ctx)
				running[m] = cancel
				wg.Go(func() { k.renewLoop(renewing, m) })
			}
		}
		for m, cancel := range running {
			if !slices.Contains(members, m) {
				cancel()
				delete(running, m)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done(): // also stops the renewal goroutines
			return
		}
	}
}

func (k *Keeper) renewLoop(ctx context.Context, node string) {
	warned := false
	// The given node may grant a shorter lease than requested, because each voter has its own maximum. Track
	// the timing of that node's last grant, so that a shorter lease is renewed more often.
	granted := k.timing()
	for {
		sent, asked := clock.Now(), k.timing()
		call, cancel := context.WithTimeout(ctx, asked.Lease)
		length, err := k.renew(call, node, asked.Lease)
		cancel()
		switch {
		case err == nil:
			granted = asked.Shortened(length)
			k.recordGrant(node, sent, granted)
		case errors.Is(err, state.ErrInvalid) && !warned:
			k.logger.Warn("renew lease", "epoch", k.epoch, "error", err)
			warned = true
		}
		interval, joined := k.pace(min(asked.Renewal, granted.Renewal))
		select {
		case <-coalesce.After(interval):
		case <-joined:
		case <-ctx.Done():
			return
		}
	}
}

// The pace method returns how long to sleep between lease renewals or lease checks, normally the given
// interval. If this node is the only voter, its lease cannot expire, so the method doubles the interval.
//
// While no other member could become a voter, the interval is at least a second, and this node's own grant may lapse.
// The sleep must then end when the returned channel is closed, because the grant counts as soon as there is a second
// voter. The channel is nil otherwise.
func (k *Keeper) pace(renewal time.Duration) (time.Duration, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case !k.holder.Sole():
		return renewal, nil
	case len(k.members) > 1:
		return 2 * renewal, nil
	}
	return max(2*renewal, time.Second), k.changed.Next()
}

func (k *Keeper) recordGrant(node string, sent time.Duration, timing lease.Timing) {
	k.mu.Lock()
	before := k.untilLocked()
	k.holder.Granted(node, sent, timing)
	moved := k.untilLocked() != before
	k.mu.Unlock()
	if moved {
		k.changed.Notify()
	}
}

// HeardOther returns the time of this primary's last contact with enough voting nodes for a quorum without the
// archive, on CLOCK_BOOTTIME. Contact means a granted lease renewal, dated by when the primary sent the
// request.
//
// Before the first contact, it returns the Keeper's creation time, minus any duration that [Keeper.Unheard] has
// subtracted.
func (k *Keeper) HeardOther() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	var heard []time.Duration
	for _, node := range k.members {
		if node != k.self && k.holder.Votes(node) {
			heard = append(heard, k.holder.Heard(node))
		}
	}
	if len(heard) == 0 {
		return k.unheardSince
	}
	slices.Sort(heard)
	voters, _ := k.voters()
	needed := min(max(len(voters)/2, 1), len(heard))
	return max(k.unheardSince, heard[len(heard)-needed])
}

// A new primary calls the Unheard method to report how long the other voters were already silent before its
// promotion. The method moves the assumed time of last contact back by that long, so that an outage is detected
// sooner. The shift is capped at one lease duration.
func (k *Keeper) Unheard(length time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unheardSince -= min(length, k.timing().Lease)
}

// In a two-host cluster, the primary can write its lease to the archive to block a takeover. The
// ArchivePromised method makes such writes count as a voter's grants, until [Keeper.Strike] is called.
//
// After each successful write, call the returned function with the time at which the write was sent and the lease's
// new expiry time.
func (k *Keeper) ArchivePromised(id string) func(sent, until time.Duration) {
	k.mu.Lock()
	k.archiveIgnored = false
	k.mu.Unlock()
	return func(sent, until time.Duration) {
		k.change(func() {
			if !k.archiveIgnored {
				k.holder.Responded(id, sent)
				k.holder.Promised(id, until)
			}
		})
	}
}

// In a two-host cluster, a lease written to the archive counts as a third voter's grant. The Strike method
// stops counting that grant, which can shorten or end the lease immediately.
//
// Call it before erasing the grant from the archive, because the other host can then get elected.
func (k *Keeper) Strike(id string) {
	k.change(func() {
		k.archiveIgnored = true
		k.holder.Strike(id)
	})
}

// Fresh reports whether the given node has granted this primary a lease that is still valid.
func (k *Keeper) Fresh(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.holder.Fresh(node, clock.Now())
}

// AwaitFresh blocks until the given node has granted this primary a lease that is still valid. It returns ctx's
// error if ctx is done first.
func (k *Keeper) AwaitFresh(ctx context.Context, node string) error {
	return k.await(ctx, func() bool { return k.Fresh(node) })
}

// await blocks until the given condition is true, checking after each change. It returns ctx's error if ctx
// is done first.
func (k *Keeper) await(ctx context.Context, holds func() bool) error {
	for {
		changed := k.changed.Next()
		if holds() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Silent reports whether a member has granted no renewal for two lease durations.
func (k *Keeper) Silent(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return clock.Now()-max(k.began, k.holder.Heard(node)) > 2*k.timing().Lease
}

// Resign ends the lease permanently.
func (k *Keeper) Resign() { k.change(func() { k.holder.Resign() }) }

// Until returns the lease's deadline on CLOCK_BOOTTIME.
func (k *Keeper) Until() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.untilLocked()
}

// untilLocked returns the lease's deadline: the last moment at which a quorum of the current voters still backs
// this primary. It also reports a changed deadline to the Publish and PublishTiming callbacks.
func (k *Keeper) untilLocked() time.Duration {
	if k.voters != nil {
		if voters, ok := k.voters(); ok {
			k.holder.SetVoters(voters)
		} else {
			k.holder.Resign()
		}
	}
	until := k.holder.Until()
	deadline := until
	if k.holder.Sole() {
		// If this node is the only voter, no other node can become primary. The databases can therefore stay
		// writable even after this node steps down.
		deadline = lease.Forever
	}
	if deadline == k.published && k.hasPublished {
		return until
	}
	k.hasPublished, k.published = true, deadline
	timing := k.holder.Timing()
	k.measureLocked(deadline, timing)
	if k.Publish != nil {
		k.Publish(k.epoch, deadline)
	}
	if k.PublishTiming != nil {
		k.PublishTiming(k.epoch, deadline, timing)
	}
	return until
}

// AwaitValid blocks until the lease is held or ctx is done.
func (k *Keeper) AwaitValid(ctx context.Context) error {
	if err := k.await(ctx, func() bool { return k.Until() > clock.Now() }); err != nil {
		return fmt.Errorf("wait for the lease of epoch %d: %w", k.epoch, err)
	}
	return nil
}

// AwaitLost blocks until the lease has expired, and returns ErrLeaseLost. It returns ctx's error if ctx is
// done first.
func (k *Keeper) AwaitLost(ctx context.Context) error {
	for {
		changed := k.changed.Next()
		until := k.Until()
		left := until - clock.Now()
		if left <= 0 {
			return ErrLeaseLost
		}
		interval, _ := k.pace(k.timing().Renewal)
		select {
		case <-time.After(left):
		case <-coalesce.After(interval): // poll, because a change of voters is not signaled
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Lease returns a read-only view of the lease.
func (k *Keeper) Lease() Lease { return Lease{k} }

// Lease reports how long a primary may write. It is safe for concurrent use.
type Lease struct {
	keeper *Keeper
}

// Valid reports whether the primary may write now.
func (l Lease) Valid() bool { return clock.Now() < l.keeper.Until() }

// Until returns the lease's current expiry time, for comparison with time.Now. While a sole voter holds the
// lease, that time is far in the future.
func (l Lease) Until() time.Time { return clock.Wall(l.keeper.Until()) }
