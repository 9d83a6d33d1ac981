package proxy

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRouting(t *testing.T) {
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/admin/*"}, Passthrough: []string{"*.css"}}, counter)
	for _, tt := range []struct{ node, method, path, body, want string }{
		{"n1", "GET", "/", "", "n1 reads 1"},
		{"n2", "GET", "/", "", "n2 reads 1"},
		{"n2", "HEAD", "/", "", ""},
		{"n2", "POST", "/?a=1;b", "x", "n1 wrote 2 x"},
		{"n1", "POST", "/", "y", "n1 wrote 3 y"},
		{"n3", "DELETE", "/", "", "n1 reads 3"},
		{"n2", "GET", "/admin/users", "", "n1 reads 3"},
		{"n3", "POST", "/x/site.css", "", "n3 wrote 2"},
	} {
		c := w.client()
		a := c.do(tt.node, tt.method, tt.path, tt.body)
		a.want(t, http.StatusOK, tt.want)
		pass := strings.HasSuffix(tt.path, ".css")
		if got := a.header.Get(HeaderBookmark); (got == "") != pass {
			t.Errorf("%s %s: bookmark %q", tt.method, tt.path, got)
		}
		cookies := strings.Join(a.header.Values("Set-Cookie"), "\n")
		writes := tt.method == "POST" || tt.method == "DELETE" || tt.path == "/admin/users"
		if strings.HasPrefix(cookies, CookieBookmark+"=app=lsb1-") != (writes && !pass) {
			t.Errorf("%s %s: cookies %q", tt.method, tt.path, cookies)
		}
		if cookies != "" && !strings.HasSuffix(cookies, "; Path=/; HttpOnly; SameSite=Lax") {
			t.Errorf("%s %s: cookies %q", tt.method, tt.path, cookies)
		}
	}
}

func TestReadsAfterWrites(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: 20 * time.Millisecond}, counter)
	c := w.client()
	c.do("n2", "POST", "/", "").want(t, 200, "n1 wrote 2")
	// forwarded to the primary, because n2's replica lacks the client's write
	c.do("n2", "GET", "/", "").want(t, 200, "n1 reads 2")
	w.client().do("n2", "GET", "/", "").want(t, 200, "n2 reads 1")
	w.node("n2").set(2)
	c.do("n2", "GET", "/", "").want(t, 200, "n2 reads 2")
	c.do("n3", "GET", "/", "").want(t, 200, "n1 reads 2")
}

// Reads are monotonic across nodes, even for a client that never writes.
func TestReadsDoNotGoBack(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond}, counter)
	w.node("n1").set(3)
	w.node("n2").set(3)
	c := w.client()
	c.do("n2", "GET", "/", "").want(t, 200, "n2 reads 3")
	c.do("n3", "GET", "/", "").want(t, 200, "n1 reads 3")
	w.node("n3").set(3)
	c.do("n3", "GET", "/", "").want(t, 200, "n3 reads 3")
}

// The Lsnode-Bookmark response header normally names the newest commit that the client may have read. If the
// node becomes primary during a read, the header must be "*", for unknown. The reason is that an application on
// the primary can read commits that lsnode has not seen yet.
func TestReadWhileNodeBecomesPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			n.w.elect(n.name)
			counter(n)(w, r)
		}
	})
	a := w.client().do("n2", "GET", "/", "")
	if a.want(t, 200, "n2 reads 1"); a.header.Get(HeaderBookmark) != unknownText {
		t.Errorf("the bookmark is %q", a.header.Get(HeaderBookmark))
	}
}

func TestReadWaitsForCopy(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: 10 * time.Second}, counter)
	c := w.client()
	c.do("n2", "POST", "/", "").want(t, 200, "n1 wrote 2")
	done := make(chan testResponse, 1)
	go func() { done <- c.do("n2", "GET", "/", "") }()
	select {
	case a := <-done:
		t.Errorf("answered before the copy was there: %+v", a)
	case <-time.After(30 * time.Millisecond):
	}
	w.node("n2").set(2)
	(<-done).want(t, 200, "n2 reads 2")
}

// A client that does not use cookies can still read its own writes, by sending the Lsnode-Bookmark header from
// an earlier response.
func TestBookmarkHeader(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond}, counter)
	mark := w.client().do("n1", "POST", "/", "").header.Get(HeaderBookmark)
	_, bare, _ := strings.Cut(mark, "=")
	for header, want := range map[string]string{"": "n3 reads 1", mark: "n1 reads 2", bare: "n1 reads 2", "*": "n1 reads 2"} {
		r, _ := http.NewRequest("GET", w.node("n3").front.URL, nil)
		r.Header.Set(HeaderBookmark, header)
		w.client().send(r).want(t, 200, want)
	}
	r, _ := http.NewRequest("GET", w.node("n3").front.URL, nil)
	r.Header.Set(HeaderBookmark, "app=nonsense")
	w.client().send(r).want(t, 400, "not a bookmark")
}

// Cookies name the commits that a client has written and read. If one of those commits was lost in a failover,
// no follower can catch up to it. The next read must then go to the primary and reset the cookies to the
// current position.
func TestLostBookmark(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	c := w.client()
	c.do("n1", "POST", "/", "").want(t, 200, "n1 wrote 2")
	w.mu.Lock()
	w.lost = true
	w.mu.Unlock()
	a := c.do("n3", "GET", "/", "")
	a.want(t, 200, "n1 reads 2")
	if got := strings.Join(a.header.Values("Set-Cookie"), "\n"); !strings.Contains(got, CookieBookmark+"=") || !strings.Contains(got, CookieSeen+"=") {
		t.Errorf("cookies %q", got)
	}
}

func TestHeldWhileThereIsNoPrimary(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFakeCluster(t, Rules{Hold: 20 * time.Second}, counter)
	c := w.client()
	c.do("n1", "POST", "/", "").want(t, 200, "n1 wrote 2")
	w.elect("")
	answers := make(chan testResponse, 2)
	go func() { answers <- c.do("n2", "POST", "/", "held") }()
	go func() { answers <- c.do("n3", "GET", "/", "") }()
	select {
	case a := <-answers:
		t.Errorf("answered without a primary: %+v", a)
	case <-time.After(50 * time.Millisecond):
	}
	for _, n := range w.nodes[1:] {
		if n.requests() != 0 {
			t.Errorf("%s got %v", n.name, n.got)
		}
	}
	w.node("n2").set(2)
	w.elect("n2")
	texts := []string{(<-answers).text, (<-answers).text}
	if !slices.Contains(texts, "n2 wrote 3 held") {
		t.Errorf("got %q", texts)
	}
}

func TestHoldEnds(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 30 * time.Millisecond}, counter)
	w.elect("")
	a := w.client().do("n2", "POST", "/", "x")
	a.want(t, 503, "It is safe to retry")
	if a.header.Get("Retry-After") != "1" {
		t.Errorf("header %v", a.header)
	}
	w.client().do("n2", "GET", "/", "").want(t, 200, "n2 reads 1")
	for _, n := range w.nodes {
		n.proxy.cfg.MaxHeld = -1
	}
	w.client().do("n2", "POST", "/", "x").want(t, 503, "It is safe to retry")
	w.wantLogged("too many")
}

// A write that could not be sent to a dead primary is held and sent to the next primary.
func TestDeadPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 20 * time.Second}, counter)
	w.mu.Lock()
	w.dead["n1"] = true
	w.mu.Unlock()
	done := make(chan testResponse, 1)
	go func() { done <- w.client().do("n2", "POST", "/", "body") }()
	time.AfterFunc(30*time.Millisecond, func() { w.elect("n3") })
	(<-done).want(t, 200, "n3 wrote 2 body")
}

// If the application drops the connection during a write, the write is not retried, because it may have
// been executed.
func TestBrokenOff(t *testing.T) {
	for _, node := range []string{"n1", "n2"} { // n1 is the primary; n2 forwards to it
		w := newFakeCluster(t, Rules{Hold: 20 * time.Second}, func(n *fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				if n.requests() == 1 {
					conn, _, err := http.NewResponseController(rw).Hijack()
					if err != nil {
						t.Error(err)
					}
					conn.Close()
					return
				}
				counter(n)(rw, r)
			}
		})
		w.client().do(node, "POST", "/", "x").want(t, 502, "may have processed")
		if got := w.node("n1").requests(); got != 1 {
			t.Errorf("%s: the application got it %d times", node, got)
		}
	}
}

// If the local application is down, reads go to the primary. If the primary's application is down too,
// requests fail with 503.
func TestApplicationNotUp(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFakeCluster(t, Rules{Hold: 100 * time.Millisecond, Wait: time.Millisecond}, counter)
	w.node("n2").app.Close()
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads 1")
	w.node("n1").app.Close()
	for _, node := range []string{"n1", "n2"} {
		w.client().do(node, "POST", "/", "x").want(t, 503, "It is safe to retry")
	}
	w.client().do("n2", "GET", "/", "").want(t, 503, "It is safe to retry")
}

// If a node stops being primary while its application handles a write, the client gets 502 and the write is not
// retried.
func TestDeposedMeanwhile(t *testing.T) {
	for _, node := range []string{"n1", "n2"} {
		var w *fakeCluster
		w = newFakeCluster(t, Rules{Hold: time.Second}, func(n *fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				counter(n)(rw, r)
				w.elect("n3")
			}
		})
		a := w.client().do(node, "POST", "/", "x")
		a.want(t, 502, "its commits may be lost")
		if a.header.Get("Retry-After") != "" {
			t.Error("the client is told to try again")
		}
		if got := w.node("n1").requests() + w.node("n3").requests(); got != 1 {
			t.Errorf("%s: applications got it %d times", node, got)
		}
	}
}

// An application's 5xx response reaches the client even if the node has stopped being primary, and even if
// the application has not read the entire request body.
func TestFailureIsPassedOn(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, node := range []string{"n1", "n2"} {
		for _, size := range []int{1, 20 << 20} {
			var w *fakeCluster
			w = newFakeCluster(t, Rules{Hold: time.Second}, func(*fakeNode) http.HandlerFunc {
				return func(rw http.ResponseWriter, _ *http.Request) {
					w.elect("n3")
					http.Error(rw, "attempt to write a readonly database", http.StatusInternalServerError)
				}
			})
			a := httptest.NewRecorder()
			w.node(node).proxy.ServeHTTP(a, httptest.NewRequestWithContext(t.Context(), "POST", "/", strings.NewReader(strings.Repeat("x", size))))
			if a.Code != 500 || !strings.Contains(a.Body.String(), "readonly") || a.Header().Get(HeaderBookmark) != unknownText {
				t.Errorf("%s, %d bytes: %d %q, bookmark %q", node, size, a.Code, a.Body, a.Header().Get(HeaderBookmark))
			}
		}
	}
}

// If the proxy cannot determine the position of a client's write, it sends that client's reads to the primary.
// Followers take over again once a later response supplies a position.
func TestUnknownBookmark(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond, NoSync: true}, counter)
	w.failing = errors.New("the disk is full")
	c := w.client()
	c.do("n2", "POST", "/", "").want(t, 200, "n1 wrote 2")
	w.node("n2").set(2)
	c.do("n2", "GET", "/", "").want(t, 200, "n1 reads 2")
	w.failing = nil
	c.do("n2", "GET", "/", "").want(t, 200, "n1 reads 2")
	c.do("n2", "GET", "/", "").want(t, 200, "n2 reads 2")
}

func TestSync(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true}, counter)
	c := w.client()
	c.do("n2", "POST", "/", "").want(t, 200, "n1 wrote 2")
	// The fake application commits nothing for a DELETE, so this request must not wait for a quorum.
	c.do("n2", "DELETE", "/", "").want(t, 200, "n1 reads 2")
	if got := w.node("n1").syncs; got != 1 {
		t.Errorf("synced %d times", got)
	}
}

// Proxy.Settle waits for a write request that is in progress. The test also checks that a former primary
// rejects new writes.
func TestSettle(t *testing.T) {
	began, end := make(chan struct{}), make(chan struct{})
	w := newFakeCluster(t, Rules{Hold: -1}, func(n *fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			if n.name == "n1" {
				began <- struct{}{}
				<-end
			}
			counter(n)(rw, r)
		}
	})
	n1 := w.node("n1")
	n1.proxy.Settle(t.Context())
	done := make(chan testResponse, 1)
	go func() { done <- w.client().do("n2", "POST", "/", "") }()
	<-began
	settled := make(chan struct{})
	go func() { n1.proxy.Settle(t.Context()); close(settled) }()
	select {
	case <-settled:
		t.Error("settled with a write under way")
	case <-time.After(20 * time.Millisecond):
	}
	close(end)
	<-done
	<-settled
	w.elect("")
	w.client().do("n1", "POST", "/", "").want(t, 503, "It is safe to retry")
}

// If the proxy cannot determine which commits a client has just read, the client's next read goes to the
// primary. A follower might return older data than the client has already seen.
func TestReadWithUnknownPositionDoesNotGoBack(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	w.failing = errors.New("disk full")
	w.node("n1").set(5)
	c := w.client()
	c.do("n1", "GET", "/", "").want(t, 200, "n1 reads 5")
	c.do("n2", "GET", "/", "").want(t, 200, "n1 reads 5")
}
