package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// awaitHeld blocks until count requests are waiting for a retry in the node's proxy.
func (n *fakeNode) awaitHeld(t *testing.T, count int64) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprintf("%s holds %d requests", n.name, count), func() bool { return n.proxy.held.Load() == count },
		func() any { return n.proxy.held.Load() })
}

// async sends a request in the background.
func (c *client) async(node, method, path, body string) <-chan testResponse {
	done := make(chan testResponse, 1)
	go func() {
		defer close(done)
		done <- c.do(node, method, path, body)
	}()
	return done
}

func TestBrokenReadGoesToPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
		if n.name == "n2" {
			return func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
		}
		return counter(n)
	})
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")
}

func TestDrainedFollowerForwardsReads(t *testing.T) {
	w := newFakeCluster(t, Rules{Passthrough: []string{"/static"}}, counter)
	n := w.node("n2")
	resume := n.proxy.Drain(t.Context())
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")
	static := w.client().async("n2", "GET", "/static", "")
	n.awaitHeld(t, 1)
	if n.requests() != 0 {
		t.Error("the drained application received a request")
	}
	resume()
	(<-static).want(t, 200, "n2 reads")
	w.client().do("n2", "GET", "/", "").want(t, 200, "n2 reads")
}

func TestDrainedPrimaryHoldsRequests(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	n := w.node("n1")
	resume := n.proxy.Drain(t.Context())
	large := strings.Repeat("x", 2*maxReplay)
	read, write := w.client().async("n1", "GET", "/", ""), w.client().async("n2", "POST", "/", "small")
	upload := w.client().async("n3", "POST", "/", large)
	// The test has sent three requests while the primary, n1, passes none to its application:
	//   - The GET went directly to n1 and waits there.
	//   - The large POST also waits on n1, because n3 forwarded it and cannot resend it.
	//   - The small POST waits on n2, which keeps retrying it.
	n.awaitHeld(t, 2)
	w.node("n2").awaitHeld(t, 1)
	if n.requests() != 0 {
		t.Error("the drained application received a request")
	}
	resume()
	(<-read).want(t, 200, "n1 reads")
	(<-write).want(t, 200, "small")
	if got := <-upload; got.code != 200 || !strings.HasSuffix(got.text, large) {
		t.Errorf("the upload got status %d and %d bytes", got.code, len(got.text))
	}
	if n.requests() != 3 {
		t.Errorf("the application received %d requests, want 3", n.requests())
	}
}

func TestDrainWaitsForRequestsAndClosesStreams(t *testing.T) {
	entered, finish := make(chan struct{}), make(chan struct{})
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/events" {
				w.Header().Set("Content-Type", "text/event-stream")
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return
			}
			close(entered)
			<-finish
		}
	})
	n := w.node("n2")
	stream, err := (&http.Client{Timeout: time.Minute}).Get(n.front.URL + "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	slow := w.client().async("n2", "GET", "/slow", "")
	<-entered
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if n.proxy.Drain(short); short.Err() == nil {
		t.Error("Drain returned while a request was in flight")
	}
	close(finish)
	long, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if n.proxy.Drain(long); long.Err() != nil {
		t.Error("Drain waited for an event stream")
	}
	(<-slow).want(t, 200, "")
	if _, err := io.ReadAll(stream.Body); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the event stream was not aborted: %v", err)
	}
}

func TestDrainClosesStreamOfWriteAtItsDeadline(t *testing.T) {
	closed := make(chan struct{})
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
			close(closed)
		}
	})
	stream, err := http.Post(w.node("n2").front.URL, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if w.node("n1").proxy.Drain(short); short.Err() == nil {
		t.Error("Drain did not wait for the stream")
	}
	select {
	case <-closed:
	case <-time.After(time.Minute):
		t.Error("the stream stays open")
	}
}

func TestStartingApplicationGetsNoRequests(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond}, counter)
	w.standby = "n3"
	primary, follower, standby := w.node("n1"), w.node("n2"), w.node("n3")
	primary.enter(lifecycle.Starting)
	follower.enter(lifecycle.Starting)
	primary.set(5)
	follower.set(5)
	read, write := w.client().async("n2", "GET", "/", ""), w.client().async("n2", "POST", "/", "")
	follower.awaitHeld(t, 2) // The standby is behind.
	standby.set(5)
	(<-read).want(t, 200, "n3 reads 5")
	// Only the primary knows which positions cover what this client has seen.
	unknown, _ := http.NewRequest("GET", standby.front.URL, nil)
	unknown.Header.Set(HeaderBookmark, unknownText)
	w.client().send(unknown).want(t, 200, "n3 reads 5")
	if primary.requests()+follower.requests() != 0 {
		t.Error("a starting application received a request")
	}
	primary.enter(lifecycle.Serving)
	(<-write).want(t, 200, "n1 wrote 6")
}

func TestStandbyServesReadsWithoutPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond}, counter)
	w.standby = "n3"
	w.elect("")
	w.node("n2").enter(lifecycle.Retrying)
	w.node("n2").set(5)
	read := w.client().async("n2", "GET", "/", "")
	w.node("n2").awaitHeld(t, 1) // The standby has older data than this node has served.
	w.node("n3").set(5)
	(<-read).want(t, 200, "n3 reads 5")
}

func TestFailingApplicationIsTheLastResort(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	w.standby = "n2"
	w.node("n1").enter(lifecycle.Failing)
	w.client().do("n1", "GET", "/", "").want(t, 200, "n2 reads")
	w.node("n2").enter(lifecycle.Failing)
	w.client().do("n1", "GET", "/", "").want(t, 200, "n1 reads")
	w.client().do("n2", "POST", "/", "").want(t, 200, "n1 wrote")
}

func TestPrimaryWithoutApplicationForwardsReads(t *testing.T) {
	w := newFakeCluster(t, Rules{Wait: time.Millisecond, AlwaysPrimary: []string{"/admin"}}, func(n *fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(2 * watchDelay) // A slow follower must not be mistaken for a replaced primary.
			counter(n)(w, r)
		}
	})
	w.standby = "n2"
	n := w.node("n1")
	resume := n.proxy.Drain(t.Context())
	n.set(5)
	read, admin := w.client().async("n1", "GET", "/", ""), w.client().async("n1", "GET", "/admin", "")
	n.awaitHeld(t, 2) // The follower is behind.
	w.node("n2").set(5)
	(<-read).want(t, 200, "n2 reads 5")
	resume()
	(<-admin).want(t, 200, "n1 reads")
	n.proxy.appTransport.CloseIdleConnections()
	n.app.Close()
	w.client().do("n1", "GET", "/", "").want(t, 200, "n2 reads 5")
}

func TestOnlySuccessfulRequestsAreSampled(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.Host != "shop.example" {
				w.WriteHeader(http.StatusBadRequest)
			}
		}
	})
	for _, host := range []string{"other.example", "shop.example"} {
		r, _ := http.NewRequest("POST", w.node("n2").front.URL, nil)
		r.Host, r.Header["X-Forwarded-Proto"] = host, []string{"https"}
		w.client().send(r)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := strings.Join(w.samples, " "); got != "https://shop.example https://shop.example" {
		t.Errorf("sampled %q, want https://shop.example on both the primary and the forwarding node", got)
	}
}

func TestReadThatFailsOnStandbyIsHeldForPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
		if n.name == "n2" {
			return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "readonly database", 500) }
		}
		return counter(n)
	})
	w.standby = "n2"
	resume := w.node("n1").proxy.Drain(t.Context())
	read := w.client().async("n1", "GET", "/confirm", "")
	w.node("n1").awaitHeld(t, 1)
	resume()
	if (<-read).want(t, 200, "n1 reads"); w.node("n2").requests() != 1 {
		t.Errorf("the follower got %d requests", w.node("n2").requests())
	}
}
