package database

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestRequestedRepairReportsItsOutcome(t *testing.T) {
	t.Parallel()
	primary, s, _, stopPrimary := followed(t)
	defer stopPrimary()
	errBroken := errors.New("the connection broke")
	var broken atomic.Bool
	dial := func(ctx context.Context) (net.Conn, error) {
		if broken.Load() && s.status().State == api.StateRepairing {
			return nil, errBroken
		}
		return primary.dial()(ctx)
	}
	f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n2",
		Dial: func(string) pull.Dialer { return dial }, Sources: func() []string { return []string{"n2"} }})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	wantOutcome := func(when string, want error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), dbtest.Soon)
		defer cancel()
		if err := f.AwaitRepair(ctx, f.RequestRepair()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}

	broken.Store(true)
	wantOutcome("with a broken connection", errBroken)
	broken.Store(false)
	wantOutcome("with a working connection", nil)
	stop()
	<-done
	wantOutcome("after the term", errRepairAbandoned)
}
