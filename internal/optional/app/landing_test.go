package app

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
)

// redirectingSite is a site whose home page redirects to a location. Its page /login responds with the given status, and
// /hop/N takes N more redirects to get there.
func redirectingSite(t *testing.T, location string, login *atomic.Int32) *httptest.Server {
	pages := http.NewServeMux()
	pages.Handle("/{$}", http.RedirectHandler(location, http.StatusFound))
	pages.HandleFunc("/login", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(login.Load())) })
	pages.HandleFunc("/crash", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	pages.Handle("/hop/1", http.RedirectHandler("/login", http.StatusFound))
	for n := 2; n <= maxRedirects; n++ {
		pages.Handle(fmt.Sprint("/hop/", n), http.RedirectHandler(fmt.Sprint("/hop/", n-1), http.StatusFound))
	}
	server := httptest.NewServer(pages)
	t.Cleanup(server.Close)
	return server
}

func TestDeploysDefaultCheckFollowsRedirectsWithinTheSite(t *testing.T) {
	var otherRequests atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { otherRequests.Add(1) }))
	defer other.Close()
	for name, c := range map[string]struct {
		location              string
		login, previous, want int
		fails                 bool
	}{
		"working page":            {"/login", 200, 200, 200, false},
		"broken page":             {"/login?next=/", 500, 200, 500, true},
		"page was broken before":  {"/login", 500, 500, 500, false},
		"page needs a password":   {"/login", 401, 200, 401, false},
		"visitor's name":          {"https://Site.example:8443/login", 500, 200, 500, true},
		"forwarded name":          {"https://public.example/login", 500, 200, 500, true},
		"another site":            {"https://accounts.example/login", 500, 200, 302, false},
		"another port":            {other.URL + "/login", 500, 200, 500, true},
		"same page over HTTPS":    {"https://site.example/", 500, 200, 302, false},
		"several redirects":       {fmt.Sprint("/hop/", maxRedirects-1), 500, 200, 500, true},
		"too many redirects":      {fmt.Sprint("/hop/", maxRedirects), 500, 200, 302, false},
		"page without a response": {"/crash", 500, 200, 302, false},
	} {
		var login atomic.Int32
		login.Store(int32(c.login))
		check := healthCheck{url: redirectingSite(t, c.location, &login).URL + "/", implicit: true, deploy: true, previous: c.previous,
			origin: origin{Host: "site.example", ForwardedHost: "public.example"}}
		if status, err := check.probe(t.Context()); status != c.want || (err != nil) != c.fails {
			t.Errorf("%s: status %d, error %v; want %d, failure %t", name, status, err, c.want, c.fails)
		}
	}
	if otherRequests.Load() > 0 {
		t.Error("the check has connected to another server")
	}
}

func TestOtherChecksFollowNoRedirect(t *testing.T) {
	var login atomic.Int32
	login.Store(http.StatusInternalServerError)
	url := redirectingSite(t, "/login", &login).URL + "/"
	for _, check := range []healthCheck{{url: url, implicit: true}, {url: url, deploy: true}} {
		if status, err := check.probe(t.Context()); status != http.StatusFound || err != nil {
			t.Errorf("%+v: status %d, error %v", check, status, err)
		}
	}
}

func TestRedirectPassesWithAWarningIfItsTargetTimesOut(t *testing.T) {
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			http.Redirect(w, r, "/slow", http.StatusFound)
			return
		}
		expire()
		<-r.Context().Done()
	}))
	defer server.Close()
	status, err := healthCheck{url: server.URL + "/", implicit: true, deploy: true}.probe(ctx)
	if err != nil || !strings.Contains(doubt(status), "only got status 302") {
		t.Errorf("status %d, error %v", status, err)
	}
}

// Both the node and setup must know that the previous release's landing page fails, or no deploy would pass.
func TestBaselineIsTheLandingPagesStatus(t *testing.T) {
	var login atomic.Int32
	login.Store(http.StatusInternalServerError)
	routes := []proxy.Route{{Target: redirectingSite(t, "/login", &login).Listener.Addr().String()}}
	f := newRestartFixture(t, func(c *config.Config) { c.Proxies, c.ExecHealth, c.DataDir = routes, "", t.TempDir() })
	if f.recordBaseline(t.Context(), f.next); f.lastStatus.Load() != http.StatusInternalServerError {
		t.Errorf("the node's baseline is status %d", f.lastStatus.Load())
	}
	if check := NewReleaseCheck(t.Context(), f.next); check.Poll(t.Context()) != nil {
		t.Error("setup rejects a page that has failed before")
	}

	login.Store(http.StatusOK)
	check := NewReleaseCheck(t.Context(), f.next)
	login.Store(http.StatusInternalServerError)
	if err := check.Poll(t.Context()); err == nil || !strings.Contains(err.Error(), "/login: status 500") {
		t.Errorf("Poll() = %v, want the landing page's error", err)
	}
}
