package proxy

import (
	"net/http"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
)

// newPrimaryOnlyCluster returns a cluster in which n2 runs no application, and /static uses no database.
func newPrimaryOnlyCluster(t *testing.T, app func(*fakeNode) http.HandlerFunc) *fakeCluster {
	w := newFakeCluster(t, Rules{Sync: true, AlwaysPrimary: []string{"*"}, Passthrough: []string{"/static"}}, app)
	for _, n := range w.nodes {
		n.proxy.cfg.Supervisor.PrimaryOnly = true
	}
	w.node("n2").app.Close()
	return w
}

func TestHostWithoutApplicationForwardsPassthrough(t *testing.T) {
	w := newPrimaryOnlyCluster(t, counter)
	w.loseMajority() // a sync would fail the POST
	for _, method := range []string{"GET", "POST"} {
		got := w.client().do("n2", method, "/static", "")
		if got.want(t, 200, "n1 "); got.header["Set-Cookie"] != nil || got.header[HeaderBookmark] != nil {
			t.Errorf("%s: the response has a bookmark: %v", method, got.header)
		}
	}
	w.client().do("n3", "GET", "/static", "").want(t, 200, "n3 reads") // its target is another program
}

func TestForwardedPassthroughWaitsForTheNextPrimary(t *testing.T) {
	w := newPrimaryOnlyCluster(t, counter)
	w.node("n1").enter(lifecycle.Stopping)
	local, forwarded := w.client().async("n1", "GET", "/static", ""), w.client().async("n2", "GET", "/static", "")
	w.node("n1").awaitHeld(t, 1)
	w.node("n2").awaitHeld(t, 1)
	w.elect("n3")
	(<-local).want(t, 200, "n3 reads")
	(<-forwarded).want(t, 200, "n3 reads")
}

func TestForwardedPassthroughPostIsSentOnce(t *testing.T) {
	w := newPrimaryOnlyCluster(t, func(*fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	})
	w.client().do("n2", "POST", "/static", "").want(t, 502, "may have processed")
	if got := w.node("n1").requests(); got != 1 {
		t.Errorf("the application received %d requests, want 1", got)
	}
}

func TestStandbyIgnoresLeftoverService(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	for _, n := range w.nodes {
		n.proxy.cfg.Supervisor.PrimaryOnly = true
	}
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")

	w.elect("")
	held := w.client().async("n2", "GET", "/", "")
	w.node("n2").awaitHeld(t, 1)
	w.elect("n2")
	(<-held).want(t, 200, "n2 reads")
}

func TestOnlyAStandbysFurtherProxyServesListedPaths(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}}, counter)
	for _, n := range w.nodes {
		n.proxy.cfg.Supervisor.PrimaryOnly = true
	}
	w.node("n3").proxy.cfg.Number = 1
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")
	w.client().do("n3", "GET", "/", "").want(t, 200, "n3 reads")
}
