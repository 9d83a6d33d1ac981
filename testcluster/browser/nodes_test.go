package browser

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// splitNumbers lists the numbers and IPv4 addresses in the table of nodes that span two lines.
const splitNumbers = `(() => {
  const split = [], texts = document.createTreeWalker(document.getElementById("nodes"), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    for (const m of texts.currentNode.data.matchAll(/[0-9.]+/g)) {
      const range = new Range();
      range.setStart(texts.currentNode, m.index);
      range.setEnd(texts.currentNode, m.index + m[0].length);
      if (range.getClientRects().length > 1) split.push(m[0]);
    }
  }
  return split.join();
})()`

// The table of nodes marks only a failing job worker as a problem, and keeps numbers on one line.
func TestPageShowsWorkersAndAddresses(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	overview := func(worker api.ApplicationState) *api.Overview {
		o := healthy()
		for i, address := range []string{"192.168.100.101:7400", "lsnode-1.lsnode.default.svc.cluster.local:7400"} {
			n := &o.Status.Nodes[i]
			n.Address, n.Version, n.Application = address, "v1.12.3", "running"
		}
		o.Status.Nodes[0].JobWorker = worker
		return o
	}
	backend := new(scripted)
	backend.overview.Store(overview("running"))
	server := httptest.NewServer(httpapi.New(httpapi.Config{Backend: backend, Page: web.Handler(), Logger: slog.New(slog.DiscardHandler)}).Handler())
	defer server.Close()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("nodes", "job worker running", "192.168.100.101:7400")
	const problems = `[...document.querySelectorAll("#nodes .why")].map((e) => e.textContent).join()`
	if got := eval[string](s, problems); got != "" {
		t.Errorf("a healthy cluster shows the problem %q", got)
	}
	for _, width := range []int64{1280, 900, 360} {
		testenv.Must(s.t, s.page.Size(width, 800))
		if got := eval[string](s, splitNumbers); got != "" {
			t.Errorf("at %d pixels, these wrap: %s", width, got)
		}
		if eval[bool](s, `((e) => e.scrollWidth > e.clientWidth)(document.getElementById("nodes").closest(".scroll"))`) {
			t.Errorf("at %d pixels, the table is cut off", width)
		}
	}
	s.auditViews("workers")
	backend.overview.Store(overview("failing"))
	s.wait("nodes", "job worker failing")
	if got := eval[string](s, problems); got != "job worker failing" {
		t.Errorf("problems: %q, want the failing job worker", got)
	}
}
