package testcluster_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// An isolated primary shows a row that the failover discards. Neither of the manual's two ways to settle an unknown
// outcome reports that row as stored.
func TestUnknownOutcomeIsSettledByWriteTransaction(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("waits 20 s for requests to time out; LSNODE_LONG=1 runs it")
	}
	const (
		insert = "INSERT INTO orders VALUES('order') ON CONFLICT DO NOTHING"
		read   = "SELECT count(*) AS n FROM orders"
		check  = "BEGIN IMMEDIATE; " + read + "; COMMIT"
	)
	w := started(t, 2*time.Minute, testcluster.Options{Namespace: true, Args: calm})
	old := w.primary()
	w.checkSQL(old, "", "CREATE TABLE orders(id TEXT PRIMARY KEY)")
	testenv.Must(t, w.Network.Cut(slices.Index(w.Nodes, old)+1))
	_, err := w.sql(old, insert, "--commit", "no")
	testenv.Must(t, err)

	var attempts sync.WaitGroup
	defer attempts.Wait()
	settle := func(when string) {
		for _, sql := range []string{insert, check} {
			attempts.Go(func() {
				if out, err := w.sql(old, sql); err == nil {
					t.Errorf("%s: %s succeeded without a majority: %q", when, sql, out)
				}
			})
		}
	}
	settle("before the failover")
	next := w.primary(old)
	settle("after the failover")
	w.checkSQL(old, "n\n1", read)
	w.checkSQL(next, "n\n0", check)
	attempts.Wait()

	testenv.Must(t, w.Network.Heal())
	testenv.Must(t, w.WaitSettled(w.ctx))
	w.checkSQL(old, "n\n0", check)
	w.checkSQL(old, "", insert)
	w.checkSQL(next, "n\n1", check)
}
