package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// subscribe opens a response with the given headers through a follower. The response never ends.
func subscribe(t *testing.T, method string, header http.Header) (*fakeCluster, rawClient) {
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			for name := range header {
				rw.Header().Set(name, header.Get(name))
			}
			fmt.Fprintf(rw, "%65536s\n", "{}") // fills the proxies' buffers
			_ = http.NewResponseController(rw).Flush()
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}
	})
	c := request(t, w.node("n2").front.URL, method+" / HTTP/1.1", "")
	if _, err := http.ReadResponse(c.in, nil); err != nil {
		t.Fatal(err)
	}
	return w, c
}

func TestSwitchoverClosesJSONLinesWithoutWaiting(t *testing.T) {
	w, c := subscribe(t, "GET", http.Header{"Content-Type": {"application/x-ndjson; charset=utf-8"}})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if w.node("n1").proxy.Settle(ctx); ctx.Err() != nil {
		t.Fatal("Settle waited for the subscriber")
	}
	w.elect("n3")
	c.wantClosed(t)
}

func TestSwitchoverWaitsForOtherJSON(t *testing.T) {
	for _, tt := range []struct {
		method string
		header http.Header
	}{
		{"POST", http.Header{"Content-Type": {"application/x-ndjson"}}},
		{"GET", http.Header{"Content-Type": {"application/x-ndjson"}, "Content-Length": {"1000000"}}},
		{"GET", http.Header{"Content-Type": {"application/json"}}},
	} {
		w, _ := subscribe(t, tt.method, tt.header)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if w.node("n1").proxy.Settle(ctx); ctx.Err() == nil {
			t.Errorf("Settle did not wait for %v", tt)
		}
		cancel()
	}
}

func TestDrainClosesJSONLinesAtItsDeadline(t *testing.T) {
	w, c := subscribe(t, "GET", http.Header{"Content-Type": {"application/x-ndjson"}})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if w.node("n1").proxy.Drain(ctx); ctx.Err() == nil {
		t.Error("Drain did not wait for the export")
	}
	c.wantClosed(t)
}

func TestExportOnOrdinaryPathOutlastsDrain(t *testing.T) {
	drained, finish := context.WithCancel(t.Context())
	defer finish()
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			rw.Header().Set("Content-Type", "application/x-ndjson")
			fmt.Fprintln(rw, "1")
			_ = http.NewResponseController(rw).Flush()
			<-drained.Done()
			select {
			case <-r.Context().Done():
			case <-time.After(50 * time.Millisecond): // a drain closes streams asynchronously
				fmt.Fprintln(rw, "2")
			}
		}
	})
	resp, err := http.ReadResponse(request(t, w.node("n1").front.URL, "GET / HTTP/1.1", "").in, nil)
	if err != nil {
		t.Fatal(err)
	}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	w.node("n1").proxy.Drain(expired)
	finish()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "1\n2\n" {
		t.Errorf("got %q and error %v, want both lines", body, err)
	}
}
