package browser

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
)

// scripted is a fake node that reports whichever cluster overview the test has stored in it.
type scripted struct {
	fakeNode
	overview atomic.Pointer[api.Overview]
}

func (s *scripted) Overview(context.Context) api.Overview { return *s.overview.Load() }

// healthy returns the overview of a follower in a cluster where everything works.
func healthy() *api.Overview {
	app := func(state api.State) []api.Database { return []api.Database{{Name: "app", State: state}} }
	return &api.Overview{
		Status: api.Status{
			Cluster: "c1c1c1c1c1", Node: "n2", Role: api.RoleFollower, Primary: "n1", Databases: app(api.StateStreaming),
			Nodes:   []api.Node{{Name: "n1", Role: api.RolePrimary, Alive: true}, {Name: "n2", Role: api.RoleFollower, Alive: true}},
			Archive: api.Archive{URL: "file:///a", State: api.ArchiveOK},
			Disks:   []api.Disk{{Path: "/srv", FreeBytes: 1 << 30}},
		},
		Nodes: []api.NodeOverview{
			{Name: "n2", Role: api.RoleFollower, Databases: app(api.StateStreaming)},
			{Name: "n1", Role: api.RolePrimary, Databases: app(api.StatePrimary)},
		},
	}
}

// The headline states the cluster's condition. The node's problems and notices follow, with their remedies.
func TestHeadlineLeadsWithTheState(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	backend := new(scripted)
	backend.overview.Store(healthy())
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	shows := func(text, mark string) {
		t.Helper()
		s.wait("summary", text)
		if got := eval[string](s, `document.getElementById("summary").dataset.state`); got != mark {
			t.Errorf("with %q the headline is %q, want %q", text, got, mark)
		}
	}
	shows("All 2 nodes are alive.", "ok")
	publish := func(change func(*api.Overview)) {
		o := healthy()
		change(o)
		backend.overview.Store(o)
		eval[bool](s, `(refresh(), true)`)
	}
	publish(func(o *api.Overview) { o.Status.Notices = []api.Finding{{Message: "failover is paused"}} })
	s.wait("findings", "Notice: failover is paused")
	shows("n1 is primary. All 2 nodes are alive.", "warn")

	publish(func(o *api.Overview) {
		o.Status.Problems = []api.Finding{{Kind: "any", Message: "a fault", Remedy: "repair it"}}
	})
	s.wait("findings", "Problem: a fault", "Repair it.")
	shows("n1 is primary. All 2 nodes are alive. 1 problem needs attention.", "warn")

	publish(func(o *api.Overview) {
		o.Nodes, o.Status.Primary = o.Nodes[:1], ""
		o.Status.Nodes = []api.Node{{Name: "n1"}, o.Status.Nodes[1], {Name: "n3"}}
		for _, name := range []string{"n1", "n3"} {
			o.Status.Problems = append(o.Status.Problems, api.Finding{Kind: "node", Node: name, Message: name + " is down", Remedy: "start the host"})
		}
	})
	shows("Writes are stopped. n1 and n3 are down.", "bad")
	if eval[bool](s, `document.querySelector("#databases [data-state=ok]") !== null`) {
		t.Error("a database is green without a primary")
	}
	s.auditViews("no-majority")
	labels := eval[string](s, `(state.history = [{at: Date.now(), primary: "n1"}], showLag(state.overview.status),
		state.history = [], document.querySelector("#plot text.label").textContent)`)
	if labels != "n1 promoted" {
		t.Errorf("the chart labels a change of primary with %q", labels)
	}
	crossed := eval[[]string](s, `(() => {
		const svg = document.getElementById("plot");
		const marks = [280, 270, 20, 10, 5].map((ago) => ({ago, text: "promoted " + ago + " s ago"}));
		drawLag(svg, [{name: "n2", color: "", step: 150000, values: [100, 0, 100]}], marks);
		const lines = [...svg.querySelectorAll("line, .series")].map((e) => e.getBBox());
		const overlap = (a, b) => a.x <= b.x + b.width && b.x <= a.x + a.width && a.y <= b.y + b.height && b.y <= a.y + a.height;
		return [...svg.querySelectorAll("text.label")].filter((e) => lines.some((l) => overlap(l, e.getBBox()))).map((e) => e.textContent);
	})()`)
	if len(crossed) > 0 {
		t.Errorf("the chart's lines cross the labels %q", crossed)
	}
}
