package testcluster_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// eventCollector collects a node's events across restarts, like a client that resumes after the last event
// it handled.
type eventCollector struct {
	t   *testing.T
	all []events.Event
}

// until collects n's events, resuming after the last one collected. It returns the first new event that
// satisfies the given predicate.
func (f *eventCollector) until(ctx context.Context, n *testcluster.Node, what string, found func(events.Event) bool) events.Event {
	f.t.Helper()
	client := &api.Client{Address: n.HTTP}
	stop := errors.New("found")
	for {
		since := int64(0)
		if len(f.all) > 0 {
			since = int64(f.all[len(f.all)-1].ID)
		}
		err := client.Events(ctx, since, func(e events.Event) error {
			if e.ID <= uint64(since) {
				f.t.Errorf("event %d after %d: %+v", e.ID, since, e)
			}
			f.all = append(f.all, e)
			if found(e) {
				return stop
			}
			return nil
		})
		if err == stop {
			return f.all[len(f.all)-1]
		}
		if ctx.Err() != nil {
			f.t.Fatalf("wait for %s: %v; there was:\n%s", what, err, f)
		}
		time.Sleep(20 * time.Millisecond) // The stream ended, probably because the node is down. Retry shortly.
	}
}

// String lists the collected events other than commits, one per line.
func (f *eventCollector) String() string {
	var b strings.Builder
	for _, e := range f.all {
		if e.Type != events.Commit {
			text, _ := json.Marshal(e)
			fmt.Fprintf(&b, "%s\n", text)
		}
	}
	return b.String()
}

// count returns the number of collected events for which ok returns true.
func (f *eventCollector) count(ok func(events.Event) bool) (n int) {
	for _, e := range f.all {
		if ok(e) {
			n++
		}
	}
	return n
}

// TestEventStream checks that a node's event stream reports commits, a switchover, and the death and return of
// a primary. The stream must also resume without a gap after the node restarts.
func TestEventStream(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, 3*time.Minute, testcluster.Options{Args: calm})
	banks := w.startBanks(50)
	old := w.ready(banks)
	stream := &eventCollector{t: t}
	commit := stream.until(w.ctx, old, "commits", func(e events.Event) bool { return e.Type == events.Commit && e.Commits > 10 })
	if _, err := old.Run(w.ctx, "wait", testcluster.DatabaseName, commit.Bookmark); err != nil {
		t.Errorf("its bookmark: %v", err)
	}
	if n := stream.count(func(e events.Event) bool { return e.Change == events.ChangeVoter }); n < 2 {
		t.Errorf("%d voters were told of:\n%s", n, stream)
	}
	_, err := old.Run(w.ctx, "switchover")
	testenv.Must(w.t, err)
	heir := w.primary(old)
	stream.until(w.ctx, old, "a new primary", func(e events.Event) bool { return e.Type == events.Primary && e.Primary == heir.Name })
	follows := func(e events.Event) bool { return e.Type == events.Role && e.Role == "follower" }
	if stream.count(follows) == 0 { // The "role" event may come before or after the "primary" event.
		stream.until(w.ctx, old, "to follow it", follows)
	}
	if n := stream.count(func(e events.Event) bool { return e.Type == events.Fence && e.Change == events.ChangeClosed }); n != 1 {
		t.Errorf("the fence was put up %d times:\n%s", n, stream)
	}
	w.ready(banks)
	heir.Kill()
	third := w.primary(heir)
	stream.until(w.ctx, old, "the death", func(e events.Event) bool { return e.Member == heir.Name && e.Change == events.ChangeDead })
	last := stream.all[len(stream.all)-1].ID
	testenv.Must(w.t, w.StartNode(heir))
	stream.until(w.ctx, old, "the return", func(e events.Event) bool { return e.Member == heir.Name && e.Change == events.ChangeAlive })
	w.ready(banks)

	// Kill the node whose events are being read. Its event IDs must continue after the restart.
	old.Kill()
	testenv.Must(w.t, w.StartNode(old))
	stream.until(w.ctx, old, "its start", func(e events.Event) bool { return e.Type == events.Started && e.ID > last })
	if n := stream.count(func(e events.Event) bool { return e.Type == events.Gap }); n != 0 {
		t.Errorf("%d gaps:\n%s", n, stream)
	}
	stream.until(w.ctx, old, "to follow again", func(e events.Event) bool {
		return e.Type == events.Database && e.State == "streaming" || e.Type == events.Fence && third == old
	})
	t.Logf("%d events, of them:\n%s", len(stream.all), stream)
	for _, n := range w.Nodes {
		w.finish(banks[n])
	}
	checkCommitEventRate(t, stream.all)
}

// checkCommitEventRate checks that a database's consecutive commit events are at least 200 ms apart, unless the
// node restarted between them.
func checkCommitEventRate(t *testing.T, all []events.Event) {
	t.Helper()
	last, pairs := map[string]time.Time{}, 0
	for _, e := range all {
		if e.Type == events.Started {
			// Forget the times of the earlier commit events, because the minimum interval between them does not
			// apply across a node restart.
			clear(last)
		}
		if e.Type != events.Commit {
			continue
		}
		if before, ok := last[e.Database]; ok {
			pairs++
			if gap := e.Time.Sub(before); gap < 200*time.Millisecond {
				t.Errorf("commits of %s are told of after %v", e.Database, gap)
			}
		}
		last[e.Database] = e.Time
	}
	if pairs == 0 {
		t.Error("commits were never told of twice in one life")
	}
}

// TestEventStreamResumes checks that a client can resume the stream with the Last-Event-ID header, as a
// browser does.
func TestEventStreamResumes(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Size: 1, Args: calm})
	n := w.Nodes[0]
	request := func(header string) (first string) {
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/v1/events?since=0", nil)
		testenv.Must(w.t, err)
		if header != "" {
			r.Header.Set("Last-Event-ID", header)
		}
		res, err := http.DefaultClient.Do(r)
		testenv.Must(w.t, err)
		defer res.Body.Close()
		for lines := bufio.NewScanner(res.Body); lines.Scan(); {
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				return id
			}
		}
		return ""
	}
	if a, b := request(""), request("1"); a != "1" || b != "2" {
		t.Errorf("first %s, then %s", a, b)
	}
}
