package sink

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// cluster is a fake cluster state, which stores offsets across node failures.
type cluster struct {
	mu      sync.Mutex
	offsets map[Pair]string // guarded by mu
	err     error           // if set, SaveOffsets fails with it; guarded by mu

	epoch uint64 // the epoch in which the next Sender runs
	// The value of [Config.StartAtEnd] for each [Sender] that a test starts.
	startAtEnd map[Pair]bool
}

// member is a fake node with its own change log. It implements [Node].
type member struct {
	*cluster
	feed *changelog.Feed
}

func (m member) Databases() map[string]bool { return map[string]bool{"app": true} }

func (m member) Follow(ctx context.Context, _, since string, filter changelog.Filter, each func(changelog.Event) error) error {
	return m.feed.FollowFilter(ctx, since, filter, each)
}

func (m member) Columns(string) (map[string][]string, error) { return m.feed.Columns() }

func (m member) Stalled(string) (time.Time, error) { return m.feed.Stalled() }

func (c *cluster) Offset(p Pair) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offsets[p]
}

func (c *cluster) SaveOffsets(_ context.Context, offsets map[Pair]string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		maps.Copy(c.offsets, offsets)
	}
	return c.err
}

// setSaveError makes SaveOffsets fail with err, as if the node could no longer write to the cluster state. A
// nil err lets it succeed again.
func (c *cluster) setSaveError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
}

var errDead = errors.New("the node is dead")

// newMember starts a node with a new change log.
func (c *cluster) newMember(t *testing.T, w *cdctest.Source) member {
	f := changelog.New(changelog.Config{Dir: t.TempDir(), Name: "app", Log: w.Log, Database: w, KeepBytes: 1 << 30, KeepFor: time.Hour})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f.Run(ctx) })
	t.Cleanup(func() {
		stop()
		running.Wait()
		testenv.Must(t, f.Close())
	})
	return member{c, f}
}

// send runs a Sender on m until the returned function is called or the test ends.
func send(t *testing.T, m member, receivers ...string) (s *Sender, end func()) {
	t.Helper()
	return sendWith(t, m, m.cluster, receivers...)
}

// sendWith is like send, for any node of the cluster c.
func sendWith(t *testing.T, node Node, c *cluster, receivers ...string) (s *Sender, end func()) {
	t.Helper()
	all, err := ParseReceivers(receivers)
	testenv.Must(t, err)
	s = New(Config{Receivers: all, Node: node, Logger: slog.New(slog.DiscardHandler), Wait: time.Millisecond,
		Epoch: c.epoch, StartAtEnd: c.startAtEnd})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	end = func() { stop(); running.Wait() }
	t.Cleanup(end)
	return s, end
}

const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

// shop is a test application that builds a copy of the database from webhook requests.
type shop struct {
	t    *testing.T
	url  string
	copy *cdctest.Copy
	// respond returns the status for a request, or 0 to drop the connection. Only requests that get a 2xx
	// status are applied.
	respond func(w http.ResponseWriter) (status int)

	mu           sync.Mutex
	id           string            // webhook-id of the current request; guarded by mu
	applied      map[string][]byte // body by webhook-id; guarded by mu
	repeated     int               // number of accepted requests that were duplicates; guarded by mu
	requestTimes []time.Time       // guarded by mu
	events       int               // number of events applied; guarded by mu
}

func newShop(t *testing.T, response func(w http.ResponseWriter) int) *shop {
	s := &shop{t: t, copy: cdctest.NewCopy(t), respond: response, applied: map[string][]byte{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL + "/changes/of?the=shop"
	return s
}

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the sender aborted the request
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestTimes = append(s.requestTimes, time.Now())
	id, at := r.Header.Get("webhook-id"), r.Header.Get("webhook-timestamp")
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + at + "." + string(body)))
	if want := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)); r.Header.Get("webhook-signature") != want || r.URL.RawQuery != "the=shop" || strings.Contains(id, ".") {
		s.t.Errorf("%s %s: signature %q, want %q", id, r.URL, r.Header.Get("webhook-signature"), want)
	}
	if sent, err := strconv.ParseInt(at, 10, 64); err != nil || time.Since(time.Unix(sent, 0)).Abs() > dbtest.Soon {
		s.t.Errorf("timestamp %q", at)
	}
	s.id = id
	status := s.respond(w)
	if status/100 == 2 {
		s.apply(id, body)
	}
	if status == 0 {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

type webhookBody struct {
	Type      string
	Timestamp time.Time
	Data      struct {
		Database string
		Events   []message
	}
}

// apply applies the events of a request, unless it is a duplicate.
func (s *shop) apply(id string, body []byte) {
	if had, again := s.applied[id]; again {
		s.repeated++
		// A resent request must equal the original, with two exceptions:
		//   - Requests without a commit time can get a new timestamp, so compare only their "data" field.
		//   - Requests with existing rows ("op":"r") can be batched differently, so do not compare them.
		if strings.HasSuffix(id, "/begin") || strings.HasSuffix(id, "/complete") || bytes.Contains(body, []byte(`"ts_ms":-`)) {
			had, body = had[bytes.Index(had, []byte(`"data"`)):], body[bytes.Index(body, []byte(`"data"`)):]
		}
		if read := bytes.Contains(body, []byte(`"op":"r"`)); !read && !bytes.Equal(had, body) {
			s.t.Errorf("%s came again as\n%.1000s\nand was\n%.1000s", id, body, had)
		}
		return
	}
	s.applied[id] = body
	var b webhookBody
	if err := json.Unmarshal(body, &b); err != nil || b.Type != "changes" || b.Data.Database != "app" || len(body) > 1<<20 ||
		b.Timestamp.Year() < 2025 {
		s.t.Errorf("%.1000s: %v", body, err)
	}
	for _, e := range b.Data.Events {
		s.events++
		s.copy.Apply(e.ID, e.Event, e.Data)
	}
}

// matches reports whether the database that this fake webhook receiver has built from events has the same rows
// as w.
func (s *shop) matches(w *cdctest.Source) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cdctest.Dump(s.t, s.copy.Conn) == cdctest.Dump(s.t, w.Conn)
}

func (s *shop) setResponse(respond func(http.ResponseWriter) int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.respond = respond
}

// count returns the number of requests received.
func (s *shop) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.requestTimes)
}

// received returns how often text occurs in the events that the shop has applied.
func (s *shop) received(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(strings.Join(s.copy.Stream, "\n"), text)
}

func accept(http.ResponseWriter) int { return 200 }
