package testcluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/mirror"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// webhookSink is an HTTP handler that rebuilds a database's rows from the changes that a webhook delivers.
// It skips duplicate deliveries.
type webhookSink struct {
	t *testing.T

	mu       sync.Mutex
	mirror   *mirror.Mirror  // rows rebuilt so far; guarded by mu
	received map[string]bool // webhook IDs already received; guarded by mu
	repeated int             // number of duplicate deliveries; guarded by mu
}

func (s *webhookSink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Data struct {
			Events []struct {
				ID, Event string
				Data      json.RawMessage
			}
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return // the sending node died mid-request
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id := r.Header.Get("webhook-id")
	if s.received[id] {
		s.repeated++
		return
	}
	s.received[id] = true
	for _, e := range body.Data.Events {
		if err := s.mirror.Apply(api.Change{ID: e.ID, Type: e.Event, Data: e.Data}); err != nil {
			s.t.Errorf("%s: %v", e.ID, err)
		}
	}
}

func (s *webhookSink) at() (walstream.Position, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mirror.At(), len(s.mirror.Events)
}

// TestWebhookOverFailover checks that a webhook receiver that deduplicates by ID gets every change exactly
// once and in order, even if the sending node dies.
func TestWebhookOverFailover(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	s := &webhookSink{t: t, mirror: mirror.New(testcluster.DatabaseName), received: map[string]bool{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	w := started(t, 2*time.Minute, testcluster.Options{Args: []string{
		"--changes", "*", "--changes-to", fmt.Sprintf("shop=%s#db=%s&from=start&secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", server.URL, testcluster.DatabaseName)}})
	banks := w.startBanks(100)
	old := w.ready(banks)
	w.waitUntil("changes", func() bool { _, n := s.at(); return n > 100 })
	old.Kill()
	heir := w.primary(old)
	w.waitMore(banks[heir], 100)
	testenv.Must(w.t, w.StartNode(old))
	for _, n := range w.Nodes {
		w.finish(banks[n])
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	end := w.lastCommit()
	w.waitUntil("all changes", func() bool { at, _ := s.at(); return at.Compare(end) >= 0 })
	s.mu.Lock()
	defer s.mu.Unlock()
	testenv.Must(w.t, s.mirror.Check(w.ctx, heir.DB(testcluster.DatabaseName)))
	t.Logf("%d changes in %d requests, %d of them came twice; all rows %d times: %q", len(s.mirror.Events), len(s.received), s.repeated, s.mirror.Begins, s.mirror.BeginReasons)
	if s.mirror.Begins != 1 {
		t.Errorf("it had to begin %d times", s.mirror.Begins)
	}
}
