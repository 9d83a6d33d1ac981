package app

import (
	"context"
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func term(ctx context.Context, epoch walstream.Epoch) *role.Session {
	return &role.Session{Ctx: ctx, Session: &database.Session{Epoch: epoch}}
}

// Supervisor.CanWrite reports whether the application is ready to write in a given epoch. An application that
// starts or restarts at each promotion is ready only in the epoch for which its process was started. Any other
// application is always ready.
func TestWrites(t *testing.T) {
	for _, c := range []struct {
		on, restart string
		always      bool
	}{
		{config.ExecAlways, config.RestartNever, true},
		{config.ExecAlways, config.RestartPromote, false},
		{config.ExecAlways, config.RestartAuto, false},
		{config.ExecPrimary, config.RestartNever, false},
	} {
		a := newLoneSupervisor(&role.Roles{Config: &config.Config{Exec: "exec sleep 1000", ExecOn: c.on, ExecRestart: c.restart}, Shared: &dbfile.Shared{}})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- a.child.Run(ctx) }()
		for _, life := range []child.Goal{{Runs: true}, lifeForTerm(term(t.Context(), 5)), lifeForTerm(term(t.Context(), 8))} {
			a.child.Want(life)
			if a.child.Lives() != life && a.CanWrite(life.Epoch) != c.always {
				t.Errorf("%+v: it has writes before it lives %+v", c, life)
			}
			testenv.Eventually(t, fmt.Sprintf("the application runs as %+v", life), func() bool { return a.child.Lives() == life })
			for _, epoch := range []uint64{5, 8} {
				if got := a.CanWrite(epoch); got != (c.always || epoch == life.Epoch) {
					t.Errorf("%+v: it lives %+v, and has the writes of term %d: %v", c, life, epoch, got)
				}
			}
		}
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	over, end := context.WithCancel(t.Context())
	end()
	if got := lifeForTerm(term(over, 5)); got != (child.Goal{}) {
		t.Errorf("a life for a term that has ended: %+v", got)
	}
}

// newLoneSupervisor returns a Supervisor that works without a cluster.
func newLoneSupervisor(r *role.Roles) *Supervisor {
	a := NewSupervisor(r, nil, func() {})
	a.origins.ofPeers = func(context.Context) []origin { return nil }
	return a
}
