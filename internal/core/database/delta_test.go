package database

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
)

// deltas subscribes to the deltas of a node that is primary.
func (s *testNode) deltas() <-chan *stream.Message {
	s.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	s.t.Cleanup(func() { cancel(); running.Wait() })
	messages, ready := make(chan *stream.Message, 100), make(chan struct{})
	subscriber, err := stream.NewSubscriber(stream.SubscriberConfig{
		Cluster: "test", Ready: func() { close(ready) },
		Select: func() (stream.Selection, <-chan struct{}) { return stream.Selection{All: true, Deltas: true}, nil },
		Handle: func(_ context.Context, m *stream.Message) error { messages <- m; return nil },
		Dial: func(context.Context) (net.Conn, error) {
			client, server := net.Pipe()
			running.Go(func() { _ = s.broker.ServeConn(ctx, server) })
			return client, nil
		},
	})
	testenv.Must(s.t, err)
	running.Go(func() { _ = subscriber.Run(ctx) })
	dbtest.Within(s.t, ready, "subscription")
	return messages
}

func nextDelta(t *testing.T, messages <-chan *stream.Message) *stream.Message {
	t.Helper()
	select {
	case m := <-messages:
		if m.Kind != stream.Delta {
			t.Fatalf("a message of kind %d, want a delta", m.Kind)
		}
		return m
	case <-time.After(dbtest.Soon):
		t.Fatal("no delta arrived")
		return nil
	}
}

// The primary finds previous images in its WAL and in its file, and the replica rebuilds every kind of
// transaction without pulling.
func TestReplicaFollowsDeltas(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	messages := primary.deltas()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		for _, step := range []struct {
			sql   string
			small bool // the commit changes a few bytes of a page with 3,000 random bytes
		}{
			{"CREATE TABLE u(n, noise);", false},
			{"INSERT INTO u VALUES(1, randomblob(3000));", false},
			{"UPDATE u SET n=2;", true},
			{"PRAGMA wal_checkpoint(PASSIVE); UPDATE u SET n=3;", true},
			{"PRAGMA busy_timeout=9000; PRAGMA wal_checkpoint(TRUNCATE); UPDATE u SET n=4;", true},
			{"BEGIN; DELETE FROM u; ROLLBACK; UPDATE u SET n=5;", true},
			{"INSERT INTO u VALUES(6, zeroblob(2000000));", false},
			{"DELETE FROM u WHERE n=6;", false},
			{"VACUUM;", true},
			{"INSERT INTO t VALUES(4);", false},
		} {
			app.Run(step.sql)
			m := nextDelta(t, messages)
			if step.small && m.Size() > 400 {
				t.Errorf("%s: the delta has %d bytes", step.sql, m.Size())
			}
			f.Offer(m)
			s.awaitVisible(m.Header.Post)
		}
	})
	if n := s.counted().gaps; n != 0 {
		t.Errorf("%d gaps", n)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// A replica whose page is damaged cannot rebuild a delta. It logs nothing wrong, and pulls the whole page.
func TestDeltaOnDamagedPageIsAGap(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	messages := primary.deltas()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		// Use lsnode's own descriptor, because closing another one would drop this process's locks.
		_, err := s.d.File.Main().WriteAt([]byte("damage"), 4096+2000)
		testenv.Must(t, err)
		app.Insert(4)
		m := nextDelta(t, messages)
		f.Offer(m)
		s.awaitVisible(m.Header.Post)
		s.until("count of gaps", func() bool { return s.counted().gaps == 1 })
	})
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// A replica pulls missed commits as deltas, although nobody subscribed to them. Only a transaction whose delta is
// missing or does not fit comes as whole pages.
func TestMissedCommitsArePulledAsDeltas(t *testing.T) {
	t.Parallel()
	const rows, noise = 40, 3000
	primary, s, app, _ := followed(t)
	app.Run(fmt.Sprintf("CREATE TABLE u AS WITH n(i) AS (SELECT 1 UNION SELECT i+1 FROM n WHERE i < %d) "+
		"SELECT 2 AS n, randomblob(%d) FROM n;", rows, noise))
	at := primary.flush()
	s.follow(primary, 1, timelineOf(), at)
	for i := range 2 * rows { // a merge would be cheaper than whole pages
		primary.retain.Store(i != 7)
		if i == 9 {
			app.Insert(4)
		} else {
			app.Run(fmt.Sprintf("UPDATE u SET n = n+1 WHERE rowid = %d;", 1+i%rows))
		}
		next := primary.flush()
		s.until("the delta is retained as requested", func() bool { return (primary.retained("app", at) != nil) == (i != 7) })
		at = next
	}
	_, err := s.d.File.Main().WriteAt([]byte("damage"), 4096+2000)
	testenv.Must(t, err)
	received := 0
	f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Deltas: true, MayMerge: func(string) bool { return true },
		Dial: func(string) pull.Dialer {
			return func(ctx context.Context) (net.Conn, error) {
				conn, err := primary.dial()(ctx)
				return &watchedConn{Conn: conn, onRead: func(n int) { received += n }}, err
			}
		}})
	testenv.Must(t, f.pullFrom(t.Context(), "n2", at))
	if last := s.d.TXLog.Last("app"); last != at || received > rows*noise/4 {
		t.Errorf("received %d bytes and reached %s, want %s", received, last, at)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
}
