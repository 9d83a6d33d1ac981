package database

import (
	"context"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestWritersWaitWhileTheLogStalls(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	testenv.Must(t, s.d.Open(t.Context(), true))
	stalls := make(chan bool)
	r := NewPrimary(s.d, &Session{LogStalled: func(ctx context.Context, _ string) (stalled bool) {
		select {
		case stalled = <-stalls:
		case <-ctx.Done():
		}
		return stalled
	}})
	defer r.watchShip()()
	for _, stalled := range []bool{false, true, true, false} {
		stalls <- stalled
		stalls <- stalled // the first result has taken effect
		if got := dbtest.TrySQLite(s.path, "PRAGMA busy_timeout=0; INSERT INTO t VALUES(1)"); strings.Contains(got, "locked") != stalled {
			t.Errorf("the log stalls: %t, but a write gets %q", stalled, got)
		}
	}
}
