package browser

import (
	"context"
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

func TestPageShowsADeploysStep(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	o := healthy()
	o.Status.Application = &api.Application{State: api.ApplicationRestarting, Deploy: &api.Deploy{Step: api.DeployMigrating, WritesHeld: true}}
	other := &o.Status.Nodes[slices.IndexFunc(o.Status.Nodes, func(n api.Node) bool { return n.Name != o.Status.Node })]
	other.Application = api.ApplicationRestarting
	backend := new(scripted)
	backend.overview.Store(o)
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("summary", "A deploy is running on "+o.Status.Node+": "+string(api.DeployMigrating)+", while writes wait.")
	s.wait("summary", "A deploy is running on "+other.Name+".")
}
