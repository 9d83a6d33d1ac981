package promise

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
	"github.com/lsnode/lsnode/internal/virtualtest"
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
