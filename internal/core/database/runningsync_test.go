package database

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestRunningSyncIsSharedOnlyIfItConfirmsThePosition(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	cancel, ended := s.begin(&Session{Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return true }})
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	running := walstream.Position{Epoch: 1, TXID: 7}
	for _, tt := range []struct {
		name               string
		pos                walstream.Position
		succeeds, canceled bool
		waits, want        bool
	}{
		{name: "its own position", pos: running, succeeds: true, waits: true, want: true},
		{name: "an earlier commit", pos: walstream.Position{Epoch: 1, TXID: 6}, succeeds: true, waits: true, want: true},
		{name: "a confirmed commit", pos: walstream.Position{Epoch: 1, TXID: 5}, want: true},
		{name: "a failed sync", pos: running, waits: true},
		{name: "a caller that has left", pos: running, canceled: true},
		{name: "a later commit", pos: walstream.Position{Epoch: 1, TXID: 8}, succeeds: true},
		{name: "another term", pos: walstream.Position{Epoch: 2, TXID: 6}, succeeds: true},
		{name: "no position", succeeds: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			if tt.canceled {
				leave()
			}
			s.d.LastSync.Store(&walstream.Position{Epoch: 1, TXID: 5})
			end := s.d.BeginSync(running)
			result := make(chan bool, 1)
			go func() { result <- s.d.AwaitSynced(ctx, tt.pos) }()
			synctest.Wait()
			waits := len(result) == 0
			if tt.succeeds {
				s.d.LastSync.Store(&running)
			}
			end()
			if got := <-result; got != tt.want || waits != tt.waits {
				t.Errorf("%s: confirmed = %t, waited = %t; want %t, %t", tt.name, got, waits, tt.want, tt.waits)
			}
		})
	}
	cancel()
	testenv.Must(t, ended())
	if s.d.Synced(running) {
		t.Error("a position counts as confirmed although capture has stopped")
	}
}
