package leasing

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

func TestLeaseIsOverdueUntilRenewalsAreSteady(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var down atomic.Bool
		var roundTrip atomic.Int64
		k := NewKeeper(3, "a", lan, slog.New(slog.DiscardHandler), func(context.Context, string) error {
			time.Sleep(time.Duration(roundTrip.Load()))
			if down.Load() {
				return ErrPromised
			}
			return nil
		})
		voters := []string{"a", "b", "c"}
		k.SetMembers(func() ([]string, bool) { return voters, true }, voters)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { k.Run(ctx); close(ended) }()
		defer func() { cancel(); <-ended }()
		// overdueFor returns for how long the lease is overdue during the given time.
		overdueFor := func(length time.Duration) (total time.Duration) {
			for range length / time.Millisecond {
				time.Sleep(time.Millisecond)
				if k.Lease().Overdue() {
					total += time.Millisecond
				}
			}
			return total
		}
		for range 2 {
			if got := overdueFor(time.Second); got != 0 {
				t.Errorf("overdue for %v with timely renewals", got)
			}
			down.Store(true)
			time.Sleep(3 * lan.Renewal)
			if l := k.Lease(); !l.Valid() || !l.Overdue() {
				t.Errorf("without renewals: valid %t, overdue %t", l.Valid(), l.Overdue())
			}
			before := k.Until()
			down.Store(false)
			if err := k.await(ctx, func() bool { return k.Until() > before }); err != nil || !k.Lease().Overdue() {
				t.Errorf("the first renewal ends the wait: %v", err)
			}
			time.Sleep(lan.Renewal)
		}
		roundTrip.Store(int64(180 * time.Millisecond))
		time.Sleep(time.Second)
		if overdueFor(lan.Lease) == lan.Lease {
			t.Error("always overdue on a slow network")
		}
	})
}
