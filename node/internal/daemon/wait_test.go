package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestWaitLeavesUnknownDatabasesAndEpochsToThePrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{Nonvoter: true})
		check := func(on *lifeHost, name string, pos walstream.Position, want error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if err := on.node().Wait(ctx, name, pos); !errors.Is(err, want) {
				t.Errorf("wait for %s of %s on %s: got %v, want %v", pos, name, on, err, want)
			}
		}
		app, foreign := l.databases[0].name, walstream.Position{Epoch: 99, TXID: 1, Checksum: walstream.ChecksumFlag}
		for _, on := range h {
			check(on, app, foreign, api.ErrLineLost)
			check(on, "missing", foreign, api.ErrUnknownDatabase)
		}

		l.cut(h[:1], h[1:])
		l.await("the tenant is adopted", l.createDatabase(h[0], "tenant").live)
		synced, err := h[0].node().Sync(t.Context(), "tenant")
		testenv.Must(t, err)
		signup, err := walstream.ParseBookmark(synced.Bookmark)
		testenv.Must(t, err)
		check(h[1], "tenant", signup, context.DeadlineExceeded)
		check(h[1], app, foreign, context.DeadlineExceeded)
		l.repair()
		check(h[1], "tenant", signup, nil)
	})
}
