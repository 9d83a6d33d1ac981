package stream

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/pull"
)

// serveLog starts a server from which followers can pull the transactions in log, and returns a client for that
// server.
func serveLog(t testing.TB, log pull.Log) *pull.Client {
	t.Helper()
	s, err := pull.NewServer(pull.ServerConfig{Log: log, Snapshot: func(_ context.Context, db string) (*pull.Snapshot, error) {
		return nil, fmt.Errorf("%w: %s", pull.ErrUnknownDatabase, db)
	}})
	if err != nil {
		t.Fatal(err)
	}
	p := wiretest.Listen(t)
	p.Serve(t, s.Serve)
	return pull.NewClient(pull.ClientConfig{Dial: p.Dial})
}

// pullAll pulls the requested transactions and returns their end positions.
func pullAll(ctx context.Context, c *pull.Client, q pull.Since) (got []walstream.Position, err error) {
	for x, err := range c.Since(ctx, q) {
		if err != nil {
			return got, err
		}
		for _, err := range x.Txn.Pages {
			if err != nil {
				return got, err
			}
		}
		got = append(got, x.Txn.Post)
	}
	return got, nil
}

func TestGapIsFilled(t *testing.T) {
	r := wiretest.Seeded(t)
	b, live := broker(t, BrokerConfig{})
	log := wiretest.NewMemLog("db")
	c := serveLog(t, log)
	p := publisher(t, b)
	var mu sync.Mutex
	var have walstream.Position
	follow(t, SubscriberConfig{Dial: live.Dial, Handle: func(ctx context.Context, m *Message) error {
		mu.Lock()
		defer mu.Unlock()
		if m.Kind == Whole && m.Header.Pre == have {
			have = m.Header.Post
			return nil
		}
		got, err := pullAll(ctx, c, pull.Since{Database: "db", After: have, Until: m.Header.Post})
		if len(got) > 0 {
			have = got[len(got)-1]
		}
		return err
	}})
	for i := walstream.TXID(1); i <= 60; i++ {
		x := wiretest.Txn(r, "db", i, 4096, 1, 2, 3)
		log.Append(t, x)
		var err error
		switch {
		case i%10 == 5, i%10 == 6: // simulate lost messages
		case i == 60:
			// Simulate the loss of the last transaction's message. No later transaction reveals the gap, so
			// send a message that only reports the primary's latest position.
			err = p.Standing("db", wiretest.At(1, 60))
		case i%10 == 9:
			err = p.Announce(&x.Header)
		default:
			err = p.Publish(&x.Header, wiretest.Records(t, x)[0])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	testenv.Eventually(t, "all 60", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return have == wiretest.At(1, 60)
	})
}

// A follower whose connection keeps breaking still receives every transaction. As in production, it reconnects,
// subscribes and then pulls the transactions that it missed.
func TestFollowerReconnectsAndCatchesUp(t *testing.T) {
	r, breakAt := wiretest.Seeded(t), wiretest.Seeded(t)
	b, live := broker(t, BrokerConfig{})
	log := wiretest.NewMemLog("db")
	c := serveLog(t, log)
	p := publisher(t, b)
	// Publish 4 batches of 100 transactions. Each connection is cut before it has carried a whole batch, so the
	// follower must reconnect every time.
	const parts, part = 4, 100
	const n = parts * part
	connected := make(chan struct{}, parts)
	var have walstream.Position // the follower's position; used only by the goroutine that runs the subscriber
	runs := 0
	ctx, cancel := context.WithCancel(wiretest.TimeoutContext(t))
	defer cancel()
	catchUp := func() {
		got, err := pullAll(ctx, c, pull.Since{Database: "db", After: have})
		if err != nil && ctx.Err() == nil && !errors.Is(err, pull.ErrUnknownDatabase) {
			t.Errorf("catch up: %v", err)
		}
		if len(got) > 0 {
			have = got[len(got)-1]
		}
		select {
		case connected <- struct{}{}:
		// The publisher waits for one reconnect per batch, so further notifications can be dropped.
		default:
		}
	}
	m := &wiretest.Meter{Limit: func() int64 { return 5_000 + breakAt.Int64N(500_000) }}
	s, err := NewSubscriber(SubscriberConfig{Cluster: cluster, Dial: m.Dialer(live.Dial), Ready: catchUp,
		Handle: func(_ context.Context, m *Message) error {
			switch {
			case m.Header.Post.Compare(have) <= 0: // the follower already has this transaction
			case m.Header.Pre == have:
				have = m.Header.Post
			default:
				t.Errorf("a gap from %v to %v in one connection", have, m.Header.Pre)
			}
			if have.TXID == n {
				cancel()
			}
			return nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i := walstream.TXID(1); i <= n; i++ {
			if i%part == 1 {
				select {
				case <-connected:
				case <-ctx.Done():
					return
				}
			}
			x := wiretest.Txn(r, "db", i, 4096, 1, 2, 3)
			log.Append(t, x)
			if err := p.Publish(&x.Header, wiretest.Records(t, x)[0]); err != nil {
				t.Error(err)
			}
		}
		// Keep republishing the last transaction until the follower has it, because any message may be lost.
		for ctx.Err() == nil {
			_ = p.Publish(&log.Txns[n-1].Header, log.Txns[n-1].Records[0])
			time.Sleep(time.Millisecond)
		}
	})
	for ctx.Err() == nil {
		if err := s.Run(ctx); err != nil && !errors.Is(err, ErrLost) {
			t.Fatal(err)
		}
		runs++
	}
	t.Logf("%d runs", runs)
	if have != wiretest.At(1, n) || runs <= parts {
		t.Errorf("ended at %v after %d runs", have, runs)
	}
}
