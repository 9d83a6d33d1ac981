package sql

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/budget"
)

func TestForwardedRequestWaitsForItsTurnDuringTheTerm(t *testing.T) {
	const turn = 2 * time.Second
	for name, c := range map[string]struct {
		path       string
		term, wait time.Duration
		refused    bool
	}{
		"primary":          {path: "/run", term: time.Hour, wait: turn},
		"open transaction": {path: "/run?open=true", term: time.Hour},
		"term ends":        {path: "/run", term: time.Second, wait: time.Second, refused: true},
		"former primary":   {path: "/run"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Service{Roles: &role.Roles{Cluster: &cluster.Cluster{Member: new(member.Member)}}, Bodies: budget.New(1 << 20)}
				term, end := context.WithTimeout(t.Context(), c.term)
				defer end()
				s.SetSession(&role.Session{Ctx: term})
				ahead := &budget.Claim{Budget: s.Bodies}
				ahead.Queue(t.Context(), 1<<19, 1)
				time.AfterFunc(turn, ahead.Release)

				r := httptest.NewRequest("POST", c.path, nil) // The request ends as soon as its missing body is read.
				r.ContentLength = 200_000
				w, began := httptest.NewRecorder(), time.Now()
				s.ServeHTTP(w, r)
				if got := time.Since(began); got != c.wait {
					t.Errorf("the request waited for %s, want %s", got, c.wait)
				}
				if _, err := readOutcome(w.Result()); errors.Is(err, errRefused) != c.refused {
					t.Errorf("the sender got %v, want a refusal: %t", err, c.refused)
				}
			})
		})
	}
}
