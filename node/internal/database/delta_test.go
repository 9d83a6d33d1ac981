package database

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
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
	dbtest.Must(s.t, err)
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
		dbtest.Must(t, err)
		app.Insert(4)
		m := nextDelta(t, messages)
		f.Offer(m)
		s.awaitVisible(m.Header.Post)
		s.until("count of gaps", func() bool { return s.counted().gaps == 1 })
	})
	dbtest.WantRows(t, s.path, "1 2 3 4")
}
