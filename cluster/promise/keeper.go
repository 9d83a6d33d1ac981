package promise

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/notify"
)

// ErrLeaseLost ends a primary's term.
var ErrLeaseLost = errors.New("no majority of the voters has renewed the lease in time")

// Keeper keeps the lease of one epoch: it renews with every member that is a voter or
// may become one, so that it counts at once when it does. Its methods are safe for
// concurrent use.
type Keeper struct {
	epoch   uint64
	self    string
	began   time.Duration
	timing  func() lease.Timing // of the current level
	logger  *slog.Logger
	renew   RenewFunc
	changed notify.Notifier // the lease's end moved, or the members changed
	// Publish is told of the lease's end each time that it moves, with locks held, and of
	// [lease.Forever] for a sole voter, also when its term has ended. Set before the first
	// member is; nil: nobody is told.
	Publish func(epoch uint64, deadline time.Duration)
	// PublishTiming is like Publish, and also receives the lease and margin that belong to the deadline.
	PublishTiming func(epoch uint64, deadline time.Duration, timing lease.Timing)
	// Delayed receives, for each extension of the lease, how much later than planned it came. It is called with locks
	// held. Set it before the first member; it may be nil.
	Delayed func(delay time.Duration)

	mu     sync.Mutex
	holder *lease.Holder // guarded by mu
	// voters returns those of the newest configuration, committed or not, and false
	// once it may be a later leader's. Guarded by mu.
	voters       func() ([]string, bool)
	members      []string      // guarded by mu
	unheardSince time.Duration // guarded by mu; when another voting host was heard before the first renewal
	struck       bool          // guarded by mu; what the archive voter promises counts no more

	// What was passed on last, if anything was; guarded by mu.
	published  time.Duration
	publishing bool
	delays     delays
}

// RenewFunc asks one member to promise a lease of the given length, and returns the length that was granted, which
// may be shorter.
type RenewFunc func(ctx context.Context, node string, length time.Duration) (granted time.Duration, err error)

// NewKeeper returns the keeper of an epoch whose candidate is self. It renews nothing before
// Run. Its timing is fixed, and renew returns nil if a member has promised the whole lease.
func NewKeeper(epoch uint64, self string, timing lease.Timing, logger *slog.Logger,
	renew func(context.Context, string) error) *Keeper {
	return NewAdaptiveKeeper(epoch, self, func() lease.Timing { return timing }, logger,
		func(ctx context.Context, node string, length time.Duration) (time.Duration, error) {
			return length, renew(ctx, node)
		})
}

// NewAdaptiveKeeper is [NewKeeper] for a timing that may change between renewals. timing is called with locks held.
func NewAdaptiveKeeper(epoch uint64, self string, timing func() lease.Timing, logger *slog.Logger,
	renew RenewFunc) *Keeper {
	return &Keeper{
		epoch: epoch, self: self, began: clock.Now(), timing: timing, logger: logger, renew: renew,
		holder:       lease.NewHolder(epoch, self, timing()),
		unheardSince: clock.Now(),
	}
}

// SetMembers takes whom to renew with, and where the voters are to be had. These
// are looked at anew at every look at the lease: a change of theirs may be in
// Raft's log long before, or after, whoever asked for it has an answer, and a
// lease that counts voters of two changes ago excludes nobody. Once they may be a
// later leader's the lease is over.
func (k *Keeper) SetMembers(voters func() ([]string, bool), all []string) {
	k.change(func() { k.voters, k.members = voters, all })
}

// change does something under mu that may move the lease's end, passes that on, and wakes who waits.
func (k *Keeper) change(do func()) {
	k.mu.Lock()
	do()
	k.untilLocked()
	k.mu.Unlock()
	k.changed.Notify()
}

// Run renews until ctx ends, and returns when all renewals have.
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
		case <-ctx.Done(): // which ends all renewals
			return
		}
	}
}

func (k *Keeper) renewLoop(ctx context.Context, node string) {
	warned := false
	granted := k.timing() // sets the pace: a member that grants a shorter lease needs renewals more often
	for {
		sent, asked := clock.Now(), k.timing()
		call, cancel := context.WithTimeout(ctx, asked.Lease)
		length, err := k.renew(call, node, asked.Lease)
		cancel()
		switch {
		case err == nil:
			granted = asked.Shortened(length)
			k.answered(node, sent, granted)
		case errors.Is(err, state.ErrInvalid) && !warned:
			k.logger.Warn("renew lease", "epoch", k.epoch, "error", err)
			warned = true
		}
		select {
		case <-aligned.After(k.pace(min(asked.Renewal, granted.Renewal))):
		case <-ctx.Done():
			return
		}
	}
}

// pace returns how often the lease is renewed and looked at. A sole voter's doesn't
// end.
func (k *Keeper) pace(renewal time.Duration) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.holder.Sole() {
		return 2 * renewal
	}
	return renewal
}

func (k *Keeper) answered(node string, sent time.Duration, timing lease.Timing) {
	k.mu.Lock()
	before := k.untilLocked()
	k.holder.Granted(node, sent, timing)
	moved := k.untilLocked() != before
	k.mu.Unlock()
	if moved {
		k.changed.Notify()
	}
}

// HeardOther returns when the newest renewal was sent that another voting host has answered.
func (k *Keeper) HeardOther() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := k.unheardSince
	for _, node := range k.members {
		if node != k.self && k.holder.Votes(node) {
			last = max(last, k.holder.Heard(node))
		}
	}
	return last
}

// Unheard says for how long no other voting host has answered before the first renewal.
func (k *Keeper) Unheard(length time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unheardSince -= min(length, k.timing().Lease)
}

// ArchivePromised returns what takes the promises of the archive voter, until it is struck.
func (k *Keeper) ArchivePromised(id string) func(until time.Duration) {
	k.mu.Lock()
	k.struck = false
	k.mu.Unlock()
	return func(until time.Duration) {
		k.change(func() {
			if !k.struck {
				k.holder.Promised(id, until)
			}
		})
	}
}

// Strike has the lease rest on other voters alone, also for those who were told of its end,
// before that one's promise is given up.
func (k *Keeper) Strike(id string) {
	k.change(func() {
		k.struck = true
		k.holder.Strike(id)
	})
}

// Fresh tells whether a member has promised lately.
func (k *Keeper) Fresh(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.holder.Fresh(node, clock.Now())
}

// AwaitFresh returns once a member has promised lately, or ctx's error.
func (k *Keeper) AwaitFresh(ctx context.Context, node string) error {
	return k.await(ctx, func() bool { return k.Fresh(node) })
}

// await returns once something holds that is looked at after each change, or ctx's error.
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

// Silent tells whether a member has not promised for two leases' length.
func (k *Keeper) Silent(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return clock.Now()-max(k.began, k.holder.Heard(node)) > 2*k.timing().Lease
}

// Resign ends the lease for good.
func (k *Keeper) Resign() { k.change(func() { k.holder.Resign() }) }

// Until returns the lease's end on the clock of leases.
func (k *Keeper) Until() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.untilLocked()
}

// untilLocked is Until; it also passes the lease's end on if that has moved.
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
		deadline = lease.Forever // also after its term: see Publish
	}
	if deadline == k.published && k.publishing {
		return until
	}
	k.publishing, k.published = true, deadline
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

// AwaitValid returns once the lease is held.
func (k *Keeper) AwaitValid(ctx context.Context) error {
	if err := k.await(ctx, func() bool { return k.Until() > clock.Now() }); err != nil {
		return fmt.Errorf("wait for the lease of epoch %d: %w", k.epoch, err)
	}
	return nil
}

// AwaitLost returns ErrLeaseLost once the lease is over, or ctx's error.
func (k *Keeper) AwaitLost(ctx context.Context) error {
	for {
		changed := k.changed.Next()
		until := k.Until()
		left := until - clock.Now()
		if left <= 0 {
			return ErrLeaseLost
		}
		select {
		case <-time.After(left):
		case <-aligned.After(k.pace(k.timing().Renewal)): // nothing tells when the voters change
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Lease returns what the databases look at.
func (k *Keeper) Lease() Lease { return Lease{k} }

// Lease tells until when a primary may write. Safe for concurrent use.
type Lease struct {
	keeper *Keeper
}

// Valid tells whether the primary may write at this moment.
func (l Lease) Valid() bool { return clock.Now() < l.keeper.Until() }

// Until returns when the lease ends unless it is renewed before: a wall time that
// can be compared with time.Now. A sole voter's is far in the future.
func (l Lease) Until() time.Time { return clock.Wall(l.keeper.Until()) }

// Deadline is [Lease.Until] on CLOCK_BOOTTIME, which all processes of a host
// share; the largest Duration for a sole voter, zero once it is over for good.
func (l Lease) Deadline() time.Duration { return l.keeper.Until() }
