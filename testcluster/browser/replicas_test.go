package browser

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
)

// manyReplicas returns the overview of three voters and 40 read replicas, of which one is down, one is lagging,
// and two are ephemeral and gone.
func manyReplicas() *api.Overview {
	o := healthy()
	o.Status.Node, o.Status.Primary, o.Status.Nodes, o.Nodes = "v2", "v1", nil, nil
	for i := range 43 {
		n := api.Node{Name: fmt.Sprintf("r%02d", i), Role: api.RoleFollower, Alive: true, ReadReplica: true, Version: "v1.2.3",
			Address: fmt.Sprintf("10.0.1.%d:7400", i)}
		db := api.Database{Name: "app", State: api.StateStreaming, LagMS: float64(1 + i%7*12)}
		switch {
		case i >= 40:
			n.Name, n.Voter, n.ReadReplica = fmt.Sprint("v", i-39), true, false
		case i == 10, i == 11, i == 12:
			n.Alive, n.Ephemeral = false, i > 10
		case i == 20:
			n.Problem, db.LagMS = api.ProblemLagging, 12_000
		}
		lag := api.Lag{StepMS: 1000, MS: slices.Repeat([]float64{db.LagMS}, 100+4*i)}
		if n.Name == "v1" {
			n.Role, db.State, lag.MS = api.RolePrimary, api.StatePrimary, nil
		}
		if o.Status.Nodes = append(o.Status.Nodes, n); n.Alive {
			o.Nodes = append(o.Nodes, api.NodeOverview{Name: n.Name, Role: n.Role, Databases: []api.Database{db}, Lag: lag})
		}
	}
	return o
}

func TestPageSummarizesReadReplicas(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	backend := new(scripted)
	backend.overview.Store(manyReplicas())
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("summary", "v1 is primary. 40 of 43 nodes are alive.")
	s.wait("nodes", "36 alive, lag ≤ 73 ms; 2 ephemeral and down")
	for selector, want := range map[string]string{
		"#nodes .state": "v1,v2,v3,r10,r20", "#picture .name": "v1,v2,v3,40 replicas",
		"#lag-head .num": "v2,v3,slowest read replica",
	} {
		if got := eval[string](s, fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent).join()`, selector)); got != want {
			t.Errorf("%s: got %s, want %s", selector, got, want)
		}
	}
	s.auditViews("replicas")
}
