package browser

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
)

func TestPageShowsEachProxysRequests(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	backend := new(scripted)
	backend.overview.Store(healthy())
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	o := healthy()
	s.wait("nodes", o.Status.Node)
	if !eval[bool](s, `document.getElementById("traffic-card").hidden`) {
		t.Error("a cluster without a proxy has a table of requests")
	}

	o.Status.Proxies = []api.ProxyTraffic{{Node: o.Status.Node, Listen: ":80", Succeeded: 400, ServerErrors: 30, Held: 2, Failed: 1}}
	for i := range 5 {
		name := fmt.Sprint("r", i)
		o.Status.Nodes = append(o.Status.Nodes, api.Node{Name: name, Role: api.RoleFollower, Alive: true, ReadReplica: true})
		o.Status.Proxies = append(o.Status.Proxies, api.ProxyTraffic{Node: name, Listen: ":80", Succeeded: 10, Held: 1})
	}
	backend.overview.Store(o)
	s.wait("traffic", "Other read replicas")
	got := eval[string](s, `[...document.querySelectorAll("#traffic th, #traffic td")].map((e) => e.textContent).join()`)
	if want := o.Status.Node + ",:80,400,30,2,1,Other read replicas,–,50,0,5,0"; got != want {
		t.Errorf("the table has %q, want %q", got, want)
	}
	s.auditViews("traffic")
}
