package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/listener"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// streamClient is one HTTP/2 connection to a proxy.
type streamClient struct {
	t    *testing.T
	conn *http.ClientConn
	stop func() // shuts the proxy's server down
}

func connectHTTP2(t *testing.T, p *Proxy) streamClient {
	t.Helper()
	address, stop := serveTLS(t, p)
	conn, err := newHTTP2Transport(t).NewClientConn(t.Context(), "https", address)
	testenv.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return streamClient{t, conn, stop}
}

// start sends a request, and returns a channel for its response, which is nil after an error.
func (c streamClient) start(ctx context.Context, method, path string, body io.Reader) <-chan *http.Response {
	r, err := http.NewRequestWithContext(ctx, method, "https://shop.example"+path, body)
	testenv.Must(c.t, err)
	if _, ok := body.(*endlessUpload); ok {
		r.ContentLength = 1 << 40 // the proxy would buffer the start of a body without a length
	}
	done := make(chan *http.Response, 1)
	go func() {
		resp, _ := c.conn.RoundTrip(r)
		done <- resp
	}()
	return done
}

func (c streamClient) want(done <-chan *http.Response, status int) *http.Response {
	c.t.Helper()
	select {
	case resp := <-done:
		if resp == nil || resp.StatusCode != status {
			c.t.Fatalf("got %+v, want status %d", resp, status)
		}
		return resp
	case <-time.After(patience):
		c.t.Fatalf("got no response, want status %d", status)
		return nil
	}
}

func TestEachStreamCountsAgainstTheLimit(t *testing.T) {
	w := newFakeCluster(t, Rules{}, streams)
	w.node("n2").proxy.cfg.MaxConns = 3
	c := connectHTTP2(t, w.node("n2").proxy)
	var open []*http.Response
	for range 3 {
		open = append(open, c.want(c.start(t.Context(), "GET", "/", nil), http.StatusOK))
	}
	c.want(c.start(t.Context(), "GET", "/", nil), http.StatusServiceUnavailable)
	w.wantLogged("connection limit")
	open[0].Body.Close()
	testenv.Eventually(t, "a closed stream frees its share", func() bool {
		resp := <-c.start(t.Context(), "GET", "/", nil)
		return resp != nil && resp.StatusCode == http.StatusOK
	})
}

// endlessUpload is a request body that never ends. It counts the bytes that have been read.
type endlessUpload struct{ sent atomic.Int64 }

func (u *endlessUpload) Read(p []byte) (int, error) {
	p = p[:min(len(p), 16<<10)]
	u.sent.Add(int64(len(p)))
	return len(p), nil
}

func rejectsUploads(*fakeNode) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			rw.Header().Set("Connection", "close")
			http.Error(rw, "big", http.StatusRequestEntityTooLarge)
		}
	}
}

func TestEarlyResponseEndsOnlyItsStream(t *testing.T) {
	w := newFakeCluster(t, Rules{}, rejectsUploads)
	for _, n := range w.nodes[:2] {
		c := connectHTTP2(t, n.proxy)
		resp := c.want(c.start(t.Context(), "POST", "/", new(endlessUpload)), http.StatusRequestEntityTooLarge)
		if body, err := io.ReadAll(resp.Body); string(body) != "big\n" || err != nil {
			t.Errorf("%s: got %q, %v", n.name, body, err)
		}
		c.want(c.start(t.Context(), "GET", "/", nil), http.StatusOK)
	}
}

// A client that completes its upload after an early response sees no reset.
func TestUploadIsDiscardedAfterEarlyResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &fakeCluster{t: t, changed: make(chan struct{})}
		p := New(Config{Cluster: &fakeNode{w: w, name: "n1"}, Rules: Rules{Hold: -1}, Logger: slog.New(slog.DiscardHandler)})
		upload := bytes.NewReader(make([]byte, 4*maxReplay))
		r, response := incoming("POST", "/", upload), &flushRecorder{header: http.Header{}, upload: upload}
		r.ProtoMajor = 2
		p.ServeHTTP(response, r)
		if response.unreadAtFlush == 0 || upload.Len() > 0 || time.Until(response.deadline) != streamLinger {
			t.Errorf("%d bytes were unread at the flush, and %d at the end; the deadline is in %s",
				response.unreadAtFlush, upload.Len(), time.Until(response.deadline))
		}
	})
}

// flushRecorder is a response writer that records how much of an upload was unread when the response was sent.
type flushRecorder struct {
	header        http.Header
	upload        *bytes.Reader
	unreadAtFlush int
	deadline      time.Time
}

func (r *flushRecorder) Header() http.Header         { return r.header }
func (r *flushRecorder) WriteHeader(int)             {}
func (r *flushRecorder) Write(p []byte) (int, error) { return len(p), nil }
func (r *flushRecorder) Flush()                      { r.unreadAtFlush = r.upload.Len() }

func (r *flushRecorder) SetReadDeadline(deadline time.Time) error {
	r.deadline = deadline
	return nil
}

func TestUnreadUploadsBlockNoOtherStream(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: time.Minute, Passthrough: []string{"/local"}}, counter)
	w.elect("")
	c := connectHTTP2(t, w.node("n2").proxy)
	held, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range maxStreams - 1 {
		upload := new(endlessUpload)
		c.start(held, "POST", "/", upload)
		testenv.Eventually(t, "a held upload fills its window", func() bool { return upload.sent.Load() > streamWindow })
	}
	c.want(c.start(t.Context(), "POST", "/local", bytes.NewReader(make([]byte, 4*streamWindow))), http.StatusOK)
}

// A visitor who stops a waiting form and sends it again must not have both stored.
func TestCanceledWriteIsNoLongerHeld(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: time.Minute}, counter)
	w.elect("")
	p := w.node("n2").proxy
	c := connectHTTP2(t, p)
	ctx, cancel := context.WithCancel(t.Context())
	c.start(ctx, "POST", "/", strings.NewReader("first"))
	testenv.Eventually(t, "the write is held", func() bool { return p.held.Load() == 1 })
	cancel()
	for end := time.Now().Add(patience); p.held.Load() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the canceled write is still held")
		}
	}
	w.elect("n1")
	c.want(c.start(t.Context(), "POST", "/", strings.NewReader("second")), http.StatusOK)
	if got := w.node("n1").requests(); got != 1 {
		t.Errorf("the application received %d requests", got)
	}
}

func TestCanceledStreamEndsAReadButLetsAWriteFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for method, want := range map[string]time.Duration{"GET": goneGrace, "POST": halfCloseGrace} {
			r, began := incoming(method, "/", nil), time.Now()
			r.ProtoMajor = 2
			(&delivery{arrived: began}).awaitGone(t.Context(), r)
			if got := time.Since(began); got != want {
				t.Errorf("a canceled %s continues for %s, want %s", method, got, want)
			}
		}
	})
}

func TestStreamPassesOnItsTrailers(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			fmt.Fprint(rw, r.Trailer.Get("Sum"))
		}
	})
	r, err := http.NewRequestWithContext(t.Context(), "POST", "https://shop.example/", io.MultiReader(strings.NewReader("x")))
	testenv.Must(t, err)
	r.Trailer = http.Header{"Sum": {"42"}}
	resp, err := connectHTTP2(t, w.node("n2").proxy).conn.RoundTrip(r)
	testenv.Must(t, err)
	if sum, err := io.ReadAll(resp.Body); string(sum) != "42" {
		t.Errorf("the trailer is %q, %v", sum, err)
	}
}

func TestQueryWithWhiteSpaceIsRefused(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	c := connectHTTP2(t, w.node("n2").proxy)
	resp := c.want(c.start(t.Context(), "POST", "/?a b", nil), http.StatusBadRequest)
	if body, _ := io.ReadAll(resp.Body); !strings.Contains(string(body), "white space") {
		t.Errorf("got %q", body)
	}
}

func TestShutdownCompletesAHeldStream(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	w.elect("")
	p := w.node("n2").proxy
	c := connectHTTP2(t, p)
	done := c.start(t.Context(), "POST", "/", strings.NewReader("form"))
	testenv.Eventually(t, "the write is held", func() bool { return p.held.Load() == 1 })
	var shutdown sync.WaitGroup
	defer shutdown.Wait()
	shutdown.Go(c.stop)
	time.Sleep(2 * goAwayGrace) // lets a shutdown that closes busy connections fail the test
	w.elect("n1")
	if body, err := io.ReadAll(c.want(done, http.StatusOK).Body); string(body) != "n1 wrote 2 form" {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestSilentClientDoesNotDelayTheShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := listener.NewInbox()
		secure := &tls.Config{Certificates: []tls.Certificate{*siteCertificate}, NextProtos: []string{protocolHTTP2}}
		stop := background.Run(func(ctx context.Context) {
			_ = run(ctx, ln, secure, http.NotFoundHandler(), nil, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false })
		})
		near, far := net.Pipe()
		defer near.Close()
		ln.Offer(far)
		config := testcert.Trusting(siteCertificate)
		config.ServerName, config.NextProtos = "shop.example", secure.NextProtos
		client := tls.Client(near, config)
		testenv.Must(t, client.Handshake())
		var frames bytes.Buffer
		go frames.ReadFrom(client)
		const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		fmt.Fprint(client, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+emptySettings)
		time.Sleep(time.Second)

		began := time.Now()
		stop()
		synctest.Wait()
		const goAway = "\x00\x00\x08\x07"
		if took := time.Since(began); took > 2*goAwayGrace || !strings.Contains(frames.String(), goAway) {
			t.Errorf("the shutdown took %s, and the client received %q", took, &frames)
		}
	})
}
