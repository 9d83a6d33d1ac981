package proxy

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// coldCache is an application whose pages write. On a follower, they fail with the status in the query, by default 500.
func coldCache(n *fakeNode) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if n.View().Writable != 0 {
			n.set(n.at() + 1)
			io.WriteString(w, n.name+" cached "+string(body))
			return
		}
		status, err := strconv.Atoi(r.URL.RawQuery)
		if err != nil {
			status = http.StatusInternalServerError
		}
		w.Header().Set("Set-Cookie", "failed=1")
		http.Error(w, n.name+" is read-only", status)
	}
}

func (w *fakeCluster) wantRequests(node string, want int) {
	w.t.Helper()
	if got := w.node(node).requests(); got != want {
		w.t.Errorf("the application on %s got %d requests, want %d", node, got, want)
	}
}

func TestOnlyAListedReadWithStatus500IsRepeated(t *testing.T) {
	listed := Rules{ReplicaPaths: []string{"/*"}, Passthrough: []string{"/up"}}
	for _, tt := range []struct {
		name               string
		rules              Rules
		method, path, body string
		status             int
		text               string
	}{
		{"GET", listed, "GET", "/", "", 200, "n1 cached"},
		{"HEAD", listed, "HEAD", "/", "", 200, ""},
		{"GET with a body", listed, "GET", "/", "query", 200, "n1 cached query"},
		{"body too large to resend", listed, "GET", "/", strings.Repeat("x", maxReplay+1), 500, "n2 is read-only"},
		{"OPTIONS", listed, "OPTIONS", "/", "", 500, "n2 is read-only"},
		{"status 503", listed, "GET", "/?503", "", 503, "n2 is read-only"},
		{"status 400 without a cookie", listed, "GET", "/?400", "", 400, "n2 is read-only"},
		{"status 404", listed, "GET", "/?404", "", 404, "n2 is read-only"},
		{"passthrough", listed, "GET", "/up", "", 500, "n2 is read-only"},
		{"no replica paths", Rules{}, "GET", "/", "", 500, "n2 is read-only"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newFakeCluster(t, tt.rules, coldCache)
			w.client().do("n2", tt.method, tt.path, tt.body).want(t, tt.status, tt.text)
			w.wantRequests("n2", 1)
			if tt.status == http.StatusOK {
				w.wantRequests("n1", 1)
			} else {
				w.wantRequests("n1", 0)
			}
		})
	}
}

func TestRepeatedReadIsAnAlwaysPrimaryRequest(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true, ReplicaPaths: []string{"/"}}, coldCache)
	got := w.client().do("n2", "GET", "/", "")
	got.want(t, http.StatusOK, "n1 cached")
	if cookies := got.header["Set-Cookie"]; len(cookies) != 1 || !strings.HasPrefix(cookies[0], CookieBookmark+"=") {
		t.Errorf("the cookies are %q, want only a write's bookmark", cookies)
	}
	w.loseMajority()
	w.client().do("n2", "GET", "/", "").want(t, http.StatusInternalServerError, "n2 is read-only")
	w.wantLogged(errUnconfirmed.Error())
}

func TestBrokenPageRunsAtMostTwice(t *testing.T) {
	for name, tt := range map[string]struct {
		onPrimary func(http.ResponseWriter)
		want      string
	}{
		"the primary fails too": {func(w http.ResponseWriter) { http.Error(w, "n1 is broken", 500) }, "n1 is broken"},
		"the primary crashes":   {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, "n2 is read-only"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}}, func(n *fakeNode) http.HandlerFunc {
				if n.name == "n1" {
					return func(w http.ResponseWriter, _ *http.Request) { tt.onPrimary(w) }
				}
				return coldCache(n)
			})
			w.standby = "n3"
			w.client().do("n2", "GET", "/", "").want(t, http.StatusInternalServerError, tt.want)
			w.wantRequests("n1", 1)
			w.wantRequests("n2", 1)
			w.wantRequests("n3", 0)
		})
	}
}

// The hold outlasts the client's timeout, so a held request fails the test.
func TestFailedReadIsNotHeldForAPrimary(t *testing.T) {
	for name, fault := range map[string]func(*fakeCluster){
		"no primary":               func(w *fakeCluster) { w.elect("") },
		"a dead primary":           func(w *fakeCluster) { w.dead["n1"] = true },
		"a primary without writes": func(w *fakeCluster) { w.epoch = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}, Hold: time.Hour}, coldCache)
			fault(w)
			got := w.client().do("n2", "GET", "/", "")
			got.want(t, http.StatusInternalServerError, "n2 is read-only")
			if node := got.header.Get(headerNode); node != "n2" {
				t.Errorf("%s is %q, want n2", headerNode, node)
			}
			w.wantRequests("n1", 0)
			w.wantRequests("n2", 1)
		})
	}
}

func TestFailedReadIsHeldWhileThePrimarysApplicationRestarts(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}, Hold: time.Hour}, coldCache)
	w.node("n1").enter(lifecycle.Restarting)
	defer background.Run(func(ctx context.Context) {
		for w.node("n2").proxy.held.Load() == 0 && backoff.Sleep(ctx, time.Millisecond) {
		}
		w.node("n1").enter(lifecycle.Serving)
	})()
	w.client().do("n2", "GET", "/", "").want(t, http.StatusOK, "n1 cached")
	w.wantRequests("n1", 1)
	w.wantRequests("n2", 1)
}

func TestFailedReadGetsTheFollowersResponseAfterTheHold(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}, Hold: 20 * time.Millisecond}, coldCache)
	w.node("n1").enter(lifecycle.Restarting)
	w.client().do("n2", "GET", "/", "").want(t, http.StatusInternalServerError, "n2 is read-only")
	w.wantRequests("n1", 0)
	if held := w.node("n2").proxy.held.Load(); held != 0 {
		t.Errorf("%d requests still count as held", held)
	}
}

func TestRepeatedReadEndsWhenThePrimaryFallsSilent(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}}, func(n *fakeNode) http.HandlerFunc {
		if n.name != "n1" {
			return coldCache(n)
		}
		return func(_ http.ResponseWriter, r *http.Request) {
			n.w.elect("")
			<-r.Context().Done()
		}
	})
	w.client().do("n2", "GET", "/", "").want(t, http.StatusInternalServerError, "n2 is read-only")
}

func TestDrainDoesNotWaitForThePrimarysResponse(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}}, func(n *fakeNode) http.HandlerFunc {
		if n.name != "n1" {
			return coldCache(n)
		}
		return func(w http.ResponseWriter, r *http.Request) {
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	})
	download, err := http.Get(w.node("n2").front.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer download.Body.Close()
	drained := make(chan struct{})
	go func() {
		w.node("n2").proxy.Drain(t.Context())()
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(20 * time.Second):
		t.Error("the follower's drain waits for a download from the primary")
	}
}

func TestFailedUpdateOfASessionIsRepeated(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/"}}, coldCache)
	r, err := http.NewRequest("GET", w.node("n2").front.URL+"/?400", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.AddCookie(&http.Cookie{Name: CookieSeen})
	r.AddCookie(&http.Cookie{Name: CookieBookmark})
	w.client().send(r).want(t, http.StatusBadRequest, "n2 is read-only")
	r.AddCookie(&http.Cookie{Name: "sessionid", Value: "1"})
	w.client().send(r).want(t, http.StatusOK, "n1 cached")
	r.URL.RawQuery = "404"
	w.client().send(r).want(t, http.StatusNotFound, "n2 is read-only")
}
