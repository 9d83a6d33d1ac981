package engine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Concurrent clients run transactions that time out, are canceled or are rolled back by SQLite, while pooled
// connections are dropped. Exactly the acknowledged transactions are stored, and the server leaks nothing.
func TestConcurrentTransactions(t *testing.T) {
	testenv.Extended(t, "is slow")
	seed := testenv.Seed(t)
	c := newClient(t)
	c.want("", "CREATE TABLE log(v)")
	c.task.Limits.Idle = 5 * time.Millisecond
	var (
		clients      sync.WaitGroup
		acknowledged atomic.Int64
	)
	for id := range uint64(8) {
		clients.Go(func() {
			random := rand.New(rand.NewPCG(seed, id))
			for range 40 {
				if c.randomTransaction(random) {
					acknowledged.Add(1)
				}
			}
		})
	}
	clients.Wait()
	if acknowledged.Load() == 0 {
		t.Error("no transaction was committed")
	}
	c.want(fmt.Sprint(2*acknowledged.Load()), "SELECT count(*) FROM log")
	s := c.server
	testenv.Eventually(t, "all connections and queues are released", func() bool {
		s.Forget("")
		s.mu.Lock()
		queues := len(s.queues)
		s.mu.Unlock()
		return queues == 0 && c.openConns() == 0
	})
	if s.active != 0 || s.writers != 0 || len(s.running) != 0 || s.budget.used != 0 {
		t.Errorf("left over: %d active, %d writers, %d slots, %d bytes", s.active, s.writers, len(s.running), s.budget.used)
	}
}

// randomTransaction inserts two rows in one transaction of a new session, with a random disturbance between
// them. It reports whether the commit was acknowledged.
func (c *client) randomTransaction(random *rand.Rand) bool {
	baton := ""
	send := func(ctx context.Context, sql string) (ok bool) {
		p := executeAll(sql)
		p.Baton = baton
		answer, _, err := c.server.Run(ctx, c.task, p)
		if err != nil || answer.Baton == nil {
			return false
		}
		baton = *answer.Baton
		return answer.Results[0].Error == nil
	}
	ctx := c.t.Context()
	defer func() {
		_, _, _ = c.server.Run(ctx, c.task, &hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "close"}}})
	}()
	const insert = "INSERT INTO log VALUES(1)"
	if !send(ctx, []string{"BEGIN", "BEGIN IMMEDIATE"}[random.IntN(2)]) || !send(ctx, insert) {
		return false
	}
	switch random.IntN(8) {
	case 0:
		time.Sleep(time.Duration(random.IntN(10)) * time.Millisecond)
	case 1:
		send(ctx, "INSERT OR ROLLBACK INTO t(name) VALUES('one')")
	case 2:
		canceled, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		send(canceled, "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT count(*) FROM n")
	case 3:
		c.server.Forget(c.task.Path)
	case 4:
		send(ctx, "SELECT zeroblob(100000)")
	}
	// If the transaction was just aborted, this insert must fail. Committing it alone would apply half of the
	// transaction.
	send(ctx, insert)
	return send(ctx, "COMMIT")
}
