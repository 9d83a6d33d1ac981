package leasing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// lan is the timing for hosts on a local network.
var lan = lease.Timing{Renewal: 100 * time.Millisecond, Lease: 600 * time.Millisecond, Margin: 100 * time.Millisecond}

// TestLeaseCountsNewVotersAtOnce checks that a primary's lease depends on new voters as soon as they are added.
// The primary starts as the only voter, so it holds the lease on its own. Adding two unreachable voters must
// end the lease immediately.
func TestLeaseCountsNewVotersAtOnce(t *testing.T) {
	var voters atomic.Pointer[[]string]
	set := func(ids ...string) { voters.Store(&ids) }
	set("a")
	k := NewKeeper(3, "a", lan, slog.New(slog.DiscardHandler), func(_ context.Context, node string) error {
		if node == "a" {
			return nil
		}
		return errors.New("unreachable")
	})
	k.SetMembers(func() ([]string, bool) { return slices.Clone(*voters.Load()), true }, []string{"a", "b", "c"})
	ctx, cancel := context.WithCancel(t.Context())
	running := make(chan struct{})
	go func() { k.Run(ctx); close(running) }()
	defer func() { cancel(); <-running }()

	lost := make(chan error, 1)
	go func() { lost <- k.AwaitLost(ctx) }()
	if l := k.Lease(); !l.Valid() {
		t.Fatal("a sole voter holds no lease")
	}
	set("a", "b", "c")
	if l := k.Lease(); l.Valid() {
		t.Error("the lease of one of three is valid")
	}
	select {
	case err := <-lost:
		if !errors.Is(err, ErrLeaseLost) {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Error("nobody notices that the lease is lost")
	}
}

// A primary's lease ends permanently when Raft moves to a new term, even if voters keep granting renewals. In
// the new term, the cluster may already have different voters and another primary.
func TestLeaseEndsWithItsTerm(t *testing.T) {
	var past atomic.Bool
	k := NewKeeper(3, "a", lan, slog.New(slog.DiscardHandler), nil)
	k.SetMembers(func() ([]string, bool) { return []string{"a", "b", "c"}, !past.Load() }, []string{"a", "b", "c"})
	sent := clock.Now()
	k.recordGrant("a", sent, lan)
	k.recordGrant("b", sent, lan)
	if until, want := k.Until(), sent+lan.Lease-lan.Margin; until != want {
		t.Fatalf("two of three have promised: the lease ends at %v, want %v", until, want)
	}
	past.Store(true)
	if until := k.Until(); until != 0 {
		t.Errorf("in a later term the lease ends at %v", until)
	}
	past.Store(false)
	k.recordGrant("c", clock.Now(), lan)
	if until := k.Until(); until != 0 {
		t.Errorf("it has come back until %v", until)
	}
}

// A primary that is alone rarely renews its lease, and has a fresh grant of its own as soon as another member joins.
func TestOwnGrantIsRenewedWhenMemberJoins(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var renewals atomic.Int64
		k := NewKeeper(3, "a", lan, slog.New(slog.DiscardHandler), func(context.Context, string) error {
			renewals.Add(1)
			return nil
		})
		voters := func() ([]string, bool) { return []string{"a"}, true }
		k.SetMembers(voters, []string{"a"})
		go k.Run(t.Context())
		if time.Sleep(time.Minute); renewals.Load() > 62 {
			t.Errorf("%d renewals in a minute", renewals.Load())
		}
		for i := 0; k.Fresh("a"); i++ {
			if time.Sleep(lan.Renewal); i > 20 {
				t.Fatal("the grant does not lapse")
			}
		}
		k.SetMembers(voters, []string{"a", "b"})
		for range 20 {
			if synctest.Wait(); !k.Fresh("a") {
				t.Fatal("the primary has no grant of its own")
			}
			time.Sleep(lan.Renewal)
		}
	})
}

// keeperAmong returns the keeper of node a, and the last deadline that it has published. It renews nothing.
func keeperAmong(voters ...string) (k *Keeper, published *time.Duration) {
	k, published = NewKeeper(3, "a", lan, slog.New(slog.DiscardHandler), nil), new(time.Duration(-1))
	k.Publish = func(_ uint64, deadline time.Duration) { *published = deadline }
	k.SetMembers(func() ([]string, bool) { return voters, true }, append(voters, "replica"))
	return k, published
}

// The guard knows only the published deadline.
func TestEveryDeadlineIsPublished(t *testing.T) {
	k, published := keeperAmong("a", "b", "archive")
	want := func(when string, deadline time.Duration) {
		t.Helper()
		if *published != deadline || k.Until() != deadline {
			t.Errorf("%s: published %v, lease until %v, want %v", when, *published, k.Until(), deadline)
		}
	}
	want("without grants", 0)
	k.recordGrant("a", time.Hour, lan)
	written := k.ArchivePromised("archive")
	written(0, time.Minute)
	want("with the archive's grant", time.Minute)
	k.Strike("archive")
	want("after its removal", 0)
	written(0, 2*time.Minute)
	want("after a write that the removal has overtaken", 0)
	k.ArchivePromised("archive")(0, 3*time.Minute)
	want("with a new grant", 3*time.Minute)
	k.Resign()
	want("after the resignation", 0)

	k, published = keeperAmong("a")
	k.Resign()
	if *published != lease.Forever || k.Lease().Valid() {
		t.Errorf("a sole voter has resigned: published %v, valid %t", *published, k.Lease().Valid())
	}
}

func TestLeaseLastsAsGrantedFromTheRequest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		began := clock.Now()
		k := NewAdaptiveKeeper(3, "a", func() lease.Timing { return wan }, slog.New(slog.DiscardHandler),
			func(context.Context, string, time.Duration) (time.Duration, error) {
				if clock.Now() > began {
					return lan.Lease, ErrPromised
				}
				time.Sleep(lan.Renewal)
				return lan.Lease, nil
			})
		voters := []string{"a", "b", "c"}
		k.SetMembers(func() ([]string, bool) { return voters, true }, voters)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if k.AwaitValid(canceled) == nil || k.AwaitFresh(canceled, "b") == nil {
			t.Error("a wait succeeds without a grant")
		}
		go k.Run(t.Context())
		if err := k.AwaitValid(t.Context()); err != nil || !errors.Is(k.AwaitLost(canceled), context.Canceled) {
			t.Fatalf("the lease is not held: %v", err)
		}
		err := k.AwaitLost(t.Context())
		want := lan.Lease - wan.Shortened(lan.Lease).Margin
		if lasted := clock.Now() - began; !errors.Is(err, ErrLeaseLost) || lasted != want || k.Lease().Valid() {
			t.Errorf("%v after %v, want %v; valid: %t", err, lasted, want, k.Lease().Valid())
		}
	})
}

func TestOnlyAQuorumOfOtherVotersCountsAsContact(t *testing.T) {
	k, _ := keeperAmong("a", "b", "c", "d", "e")
	assumed := k.HeardOther() - lan.Lease
	k.Unheard(time.Hour)
	now := clock.Now()
	for _, node := range []string{"a", "replica", "b", "c"} {
		if got := k.HeardOther(); got != assumed {
			t.Errorf("before the grant of %s: contact at %v, want %v", node, got, assumed)
		}
		k.recordGrant(node, now, lan)
	}
	if got := k.HeardOther(); got != now {
		t.Errorf("contact at %v, want %v", got, now)
	}
}
