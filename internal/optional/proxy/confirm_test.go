package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// trackingNode responds to every sync of a request's commits with marks and err.
type trackingNode struct {
	*fakeNode
	marks Marks
	err   error
}

func (n trackingNode) TrackChanges() func(context.Context) (Marks, error) {
	return func(context.Context) (Marks, error) { return n.marks, n.err }
}

func TestSyncedWriteSucceedsOnlyWithConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		primary func(*fakeNode) Cluster
		want    int
	}{
		"the tracker confirms": {func(n *fakeNode) Cluster { return trackingNode{fakeNode: n} }, http.StatusOK},
		"the tracker fails":    {func(n *fakeNode) Cluster { return trackingNode{fakeNode: n, err: errors.New("no majority")} }, http.StatusBadGateway},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{Sync: true}, counter)
			w.node("n1").proxy.cfg.Cluster = c.primary(w.node("n1"))
			wantStatus(t, request(t, w.node("n1").front.URL, "POST / HTTP/1.1", "").in, c.want)
		})
	}
}

func TestWriteGetsBookmarkOfItsSyncIfThatIsKnown(t *testing.T) {
	synced := Marks{At: map[string]walstream.Position{"app": {Epoch: 1, TXID: 77}}}
	for _, marks := range []Marks{synced, {Unknown: true}} {
		w := newFakeCluster(t, Rules{}, counter)
		primary := w.node("n1")
		primary.proxy.cfg.Cluster = trackingNode{fakeNode: primary, marks: marks}
		resp, err := http.Post(primary.front.URL, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		want := marks
		if marks.Unknown {
			want = Marks{At: primary.Seen().At}
		}
		if got := resp.Header.Get(HeaderBookmark); got != want.String() {
			t.Errorf("after a sync that returned %s, the bookmark is %s, want %s", marks, got, want)
		}
	}
}

func TestAlwaysPrimaryReadSucceedsOnlyWithConfirmation(t *testing.T) {
	for want, err := range map[int]error{http.StatusOK: nil, http.StatusBadGateway: errors.New("no majority")} {
		primary := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}}, counter).node("n1")
		primary.proxy.cfg.Supervisor.TrackRead = func() func(context.Context) error {
			return func(context.Context) error { return err }
		}
		wantStatus(t, request(t, primary.front.URL, "GET / HTTP/1.1", "").in, want)
	}
}

func TestWriteFailsIfItsSmallResponseIsTruncated(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(rw, "the application dies here")
		}
	})
	wantStatus(t, request(t, w.node("n1").front.URL, "POST / HTTP/1.1", "").in, http.StatusBadGateway)
}

// A reader may report io.EOF only in the call after its last bytes. By then, the client would have the whole response.
func TestLastBytesOfABodyWaitForConfirmation(t *testing.T) {
	const text = "done"
	unconfirmed := &delivery{syncPage: func(context.Context) (Marks, error) { return Marks{}, errors.New("no majority") }}
	body := &syncedBody{ReadCloser: io.NopCloser(strings.NewReader(text)), ctx: t.Context(), delivery: unconfirmed, left: int64(len(text))}
	if got, err := io.ReadAll(body); string(got) == text || !errors.Is(err, errUnconfirmed) {
		t.Errorf("read %q, %v; want an incomplete body and %v", got, err, errUnconfirmed)
	}
}
