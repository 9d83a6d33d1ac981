package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/internal/sys/listener"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// echoesLength is an application that responds with the request's framing and body.
func echoesLength(*fakeNode) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %v %s", r.Header.Get("Content-Length"), r.TransferEncoding, body)
	}
}

func TestBodyWithoutALengthGetsOne(t *testing.T) {
	w := newFakeCluster(t, Rules{}, echoesLength)
	for _, n := range w.nodes[:2] {
		stream := connectHTTP2(t, n.proxy)
		for _, size := range []int{0, 9, maxDirectBody + 1, maxReplay, maxReplay + 1} {
			text := strings.Repeat("abcdefg", size/7+1)[:size]
			want := fmt.Sprintf("%d [] %s", size, text)
			if size > maxReplay {
				want = " [chunked] " + text
			}
			r, err := http.NewRequestWithContext(t.Context(), "POST", n.front.URL, io.MultiReader(strings.NewReader(text)))
			testenv.Must(t, err)
			if got := w.client().send(r).text; got != want {
				t.Errorf("%d bytes in chunks to %s: the application got %.40q, want %.40q", size, n.name, got, want)
			}
			response := stream.want(stream.start(t.Context(), "POST", "/", io.MultiReader(strings.NewReader(text))), http.StatusOK)
			if got, _ := io.ReadAll(response.Body); string(got) != want {
				t.Errorf("%d bytes over HTTP/2 to %s: the application got %.40q, want %.40q", size, n.name, got, want)
			}
		}
	}
}

func TestBrokenBodyWithoutALengthReachesNoApplication(t *testing.T) {
	onlyHTTP1(t, "chunks")
	w := newFakeCluster(t, Rules{}, counter)
	conn, in := startPost(t, w.node("n1"), "Transfer-Encoding: chunked")
	fmt.Fprint(conn, "3\r\nabc\r\nnot a size\r\n")
	wantStatus(t, in, http.StatusBadRequest)
	if got := w.node("n1").requests(); got != 0 {
		t.Errorf("the application received %d requests", got)
	}
}

func TestWaitForTheEndOfABodyIsLimited(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for name, c := range map[string]struct {
		parts       int
		pause       time.Duration
		wantLength  int64
		wantArrival time.Duration
	}{
		"slow":    {parts: 5, pause: 900 * ms, wantLength: 5, wantArrival: 4500 * ms},
		"paused":  {parts: 2, pause: time.Minute, wantLength: -1, wantArrival: s},
		"trickle": {parts: 100, pause: 900 * ms, wantLength: -1, wantArrival: 5 * s},
	} {
		for _, receiver := range []string{"n1", "n2"} {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				site := newVirtualSite(t, Rules{}, func(w http.ResponseWriter, r *http.Request) {
					if arrival := time.Since(began); arrival != c.wantArrival || r.ContentLength != c.wantLength {
						t.Errorf("%s at %s: length %d after %s, want %d after %s", name, receiver, r.ContentLength, arrival, c.wantLength, c.wantArrival)
					}
					_, _ = io.Copy(w, r.Body)
				})
				body, client := io.Pipe()
				go func() {
					defer client.Close()
					for range c.parts {
						fmt.Fprint(client, "x")
						time.Sleep(c.pause)
					}
				}()
				response := httptest.NewRecorder()
				site.node(receiver).proxy.ServeHTTP(response, incoming("POST", "/", body))
				if got := response.Body.String(); got != strings.Repeat("x", c.parts) {
					t.Errorf("%s at %s: status %d, and the application read %q", name, receiver, response.Code, got)
				}
			})
		}
	}
}

func TestRefusalReachesAClientThatHasPausedItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, ln := newVirtualSite(t, Rules{}, readsBody), listener.NewInbox()
		site.elect("")
		defer background.Run(func(ctx context.Context) { _ = site.follower.proxy.Run(ctx, ln) })()
		client, accepted := net.Pipe()
		defer client.Close()
		ln.Offer(accepted)
		fmt.Fprint(client, "POST / HTTP/1.1\r\nHost: site\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
		wantStatus(t, bufio.NewReader(client), http.StatusServiceUnavailable)
	})
}

func TestMeasuredBodyStaysWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100_000
		text, shared := strings.Repeat("abcdefg", 30_000), budget.New(limit)
		body := &replay{claim: budget.Claim{Budget: shared}, length: -1, src: strings.NewReader(text)}
		if length, err := body.measure(); length != -1 || err != nil || !body.replayable() || cap(body.buf) > limit {
			t.Fatalf("got length %d, %v, and a buffer of %d bytes; replayable: %t", length, err, cap(body.buf), body.replayable())
		}
		if other := (&budget.Claim{Budget: shared}); other.Raise(limit) {
			t.Error("the buffered part does not count against the budget")
		}
		if got, err := io.ReadAll(body.reader()); string(got) != text {
			t.Errorf("read %d bytes (%v), want the body's %d", len(got), err, len(text))
		}
	})
}

func TestConcurrentBodiesWaitForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = maxReplay - 1
		text, shared := strings.Repeat("a", size), budget.New(16*maxReplay)
		var uploads sync.WaitGroup
		for range 24 {
			uploads.Go(func() {
				body := &replay{claim: budget.Claim{Budget: shared}, length: -1, src: strings.NewReader(text)}
				defer body.claim.Release()
				if length, err := body.measure(); length != size {
					t.Errorf("measure() = %d, %v; want %d", length, err, size)
				}
				time.Sleep(time.Second) // the application's time
			})
		}
		uploads.Wait()
	})
}
