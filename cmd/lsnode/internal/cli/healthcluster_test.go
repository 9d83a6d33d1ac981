package cli

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// The check waits only for problems that a restart explains, and never passes without a report.
func TestClusterHealthWaitsOnlyForRestarts(t *testing.T) {
	t.Parallel()
	down, damage := api.Finding{Kind: "node", Transient: true}, api.Finding{Kind: "damage"}
	for name, tt := range map[string]struct {
		problems    []api.Finding
		err         error
		lasts, took time.Duration
		want        int
	}{
		"restart of another node": {problems: []api.Finding{down}, lasts: 10 * time.Second, took: 10 * time.Second},
		"restart of this node":    {err: syscall.ECONNREFUSED, lasts: 10 * time.Second, took: 10 * time.Second},
		"dead voter":              {problems: []api.Finding{down}, lasts: time.Hour, took: restartGrace, want: 1},
		"this node is dead":       {err: syscall.ECONNREFUSED, lasts: time.Hour, took: restartGrace, want: 1},
		"damage":                  {problems: []api.Finding{down, damage}, lasts: time.Second, want: 2},
		"wrong token":             {err: &api.Error{Code: 401}, lasts: time.Second, want: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got := lastingProblems(t.Context(), func() (api.Status, error) {
				if time.Since(began) < tt.lasts {
					return api.Status{Problems: tt.problems}, tt.err
				}
				return api.Status{Problems: []api.Finding{}}, nil
			}, func(api.Finding) {})
			if len(got) != tt.want || time.Since(began) != tt.took {
				t.Errorf("%s: got %+v after %v, want %d problems after %v", name, got, time.Since(began), tt.want, tt.took)
			}
		})
	}
}
