package browser

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/web"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// fakeNode is a backend that reports a fixed status and counts switchover requests.
type fakeNode struct {
	httpapi.Backend
	switched atomic.Int64
}

func (q *fakeNode) Status(context.Context) api.Status {
	return api.Status{Cluster: "c1c1c1c1c1", Node: "n1", Role: api.RolePrimary, Epoch: 1, Primary: "n1", Nodes: []api.Node{
		{Name: "n1", Address: "10.0.0.1:7400", Role: api.RolePrimary, Voter: true, Alive: true},
	}}
}

func (q *fakeNode) Overview(ctx context.Context) api.Overview {
	return api.Overview{Status: q.Status(ctx), Nodes: []api.NodeOverview{{Name: "n1", Role: api.RolePrimary}}}
}

func (q *fakeNode) History(context.Context) api.History {
	return api.History{Failovers: []api.Failover{}}
}

func (q *fakeNode) Switchover(context.Context, string) error {
	q.switched.Add(1)
	return nil
}

const (
	clusterToken = "lsn1-the-token-of-the-cluster"
	readToken    = "lsh1-a-token-for-those-who-read"
	wrongToken   = "lsh1-another-token-of-nobody"
)

// If a node has read tokens, its page shows no data until the user enters one. The page uses the token for
// the event stream and never puts it in a URL or cookie. A read token cannot start a switchover.
func TestPageAsksForAToken(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	log, err := events.Open(events.Options{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	access, backend := new(httpapi.Access), new(fakeNode)
	access.Set(httpapi.Tokens{Read: []string{readToken}})
	handler := httpapi.New(httpapi.Config{
		Backend: backend, Page: web.Handler(), Tokens: func() []string { return []string{clusterToken} }, Access: access, Events: log, Logger: slog.New(slog.DiscardHandler),
	}).Handler()
	var leaks, streams, heldStreams atomic.Int64
	base, end := context.WithCancel(ctx)
	held, release := context.WithCancel(base)
	defer release()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.String()+r.Referer()+r.Header.Get("Cookie"), "lsh1-") {
			leaks.Add(1)
		}
		if r.URL.Path == "/v1/events" && strings.HasSuffix(r.Header.Get("Authorization"), readToken) {
			streams.Add(1)
		}
		if r.URL.Path == "/v1/events" && strings.HasSuffix(r.Header.Get("Authorization"), wrongToken) {
			heldStreams.Add(1)
			<-held.Done()
		}
		handler.ServeHTTP(w, r)
	}))
	server.Config.BaseContext = func(net.Listener) context.Context { return base }
	server.Start()
	defer server.Close()
	// End the event streams first, because server.Close blocks while one is open.
	defer end()
	s := &fixture{t: t, ctx: ctx}
	s.open(strings.TrimPrefix(server.URL, "http://"))
	s.wait("summary", "This node requires a token.")
	if text := s.wait("nodes"); strings.Contains(text, "n1") {
		t.Errorf("without a token it shows %q", text)
	}
	s.enter("reader", wrongToken)
	s.wait("signin-outcome", "The node rejected this token.")
	// A rejection of the wrong token that arrives late must not count against the right one.
	testenv.Eventually(t, "the page requests events with the wrong token", func() bool { return heldStreams.Load() > 0 })
	s.enter("reader", readToken)
	s.wait("summary", "n1 is primary")
	release()
	s.wait("live", "live")
	s.wait("nodes", "n1\tprimary")
	log.Add(events.Event{Type: events.Database, Database: "orders", Change: "state", State: "streaming"})
	s.wait("events", "orders")
	if eval[bool](s, `!document.getElementById("signin-card").hidden || !document.getElementById("links").hidden`) {
		t.Error("the form is still there, or links that would be refused")
	}
	eval[bool](s, `document.getElementById("signin-card").hidden = false; true`)
	s.auditViews("token")
	eval[bool](s, `document.getElementById("signin-card").hidden = true; true`)
	if streams.Load() == 0 {
		t.Error("no stream of events had the token")
	}

	eval[bool](s, `document.querySelector("#switchover button").click(); true`)
	s.wait("outcome", "The token is read-only.")
	if n := backend.switched.Load(); n != 0 {
		t.Errorf("%d switchovers with a read token", n)
	}
	s.enter("token", clusterToken)
	s.wait("outcome", "n1 is primary.")
	if n := backend.switched.Load(); n != 1 {
		t.Errorf("%d switchovers with the cluster's token", n)
	}

	// Break the event stream. The page must resume after the last event it received, without showing an event
	// twice.
	server.CloseClientConnections()
	log.Add(events.Event{Type: events.Database, Database: "bills", Change: "state", State: "streaming"})
	s.wait("events", "bills")
	if n := strings.Count(s.wait("events"), "orders"); n != 1 {
		t.Errorf("the event before is shown %d times", n)
	}
	if kept := eval[string](s, `document.cookie + JSON.stringify(localStorage) + JSON.stringify(sessionStorage) + location.href`); strings.Contains(kept, "lsh1-") || strings.Contains(kept, "lsn1-") {
		t.Errorf("the browser keeps a token: %s", kept)
	}
	if n := leaks.Load(); n != 0 {
		t.Errorf("%d requests had a token in their address or a cookie", n)
	}
	for _, wrong := range s.page.Problems() {
		t.Error(wrong)
	}
}
