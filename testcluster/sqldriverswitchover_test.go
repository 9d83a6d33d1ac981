package testcluster_test

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Four writers on each host never stop trying, so they commit at both ends of every term.
func TestDriverConfirmsEveryCommitInSwitchovers(t *testing.T) {
	if !long() {
		t.Skip("runs 200 switchovers: LSNODE_LONG=1")
	}
	t.Parallel()
	const switchovers, marker = 200, -7
	w := started(t, 30*time.Minute, testcluster.Options{Size: 3, Args: calm})
	ctx, stop := context.WithCancel(w.ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	var confirmed [3]atomic.Int64
	var pools []*sql.DB
	for i, n := range w.Nodes {
		client, err := api.LocalClient(n.DataDir)
		testenv.Must(t, err)
		syncer := client.Syncer(testcluster.DatabaseName, 30*time.Second)
		db := sql.OpenDB(opener{sqldriver.Wrap(&sqlite3.SQLiteDriver{}, func(ctx context.Context) error {
			_, err := syncer.Sync(ctx)
			return err
		}), n.DB(testcluster.DatabaseName)})
		t.Cleanup(func() { _, _ = db.Close(), syncer.Close() })
		pools = append(pools, db)
		for range 4 {
			writers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
					_, err := db.Exec("INSERT INTO item(n) VALUES(?)", marker)
					if _, unconfirmed := errors.AsType[*sqldriver.Unconfirmed](err); unconfirmed {
						t.Errorf("%s: %v", n.Name, err)
					} else if err == nil {
						confirmed[i].Add(1)
					} else {
						time.Sleep(10 * time.Millisecond)
					}
				}
			})
		}
	}
	for round := range switchovers + 1 {
		next := round % 3
		w.makePrimary(w.Nodes[next])
		before := confirmed[next].Load()
		w.eventually("commits on the new primary", func() bool { return confirmed[next].Load() >= before+20 }, &round)
	}
	stop()
	writers.Wait()
	var stored int64
	testenv.Must(t, pools[switchovers%3].QueryRow("SELECT count(*) FROM item WHERE n = ?", marker).Scan(&stored))
	total := confirmed[0].Load() + confirmed[1].Load() + confirmed[2].Load()
	if t.Logf("%d commits are stored, and %d were confirmed", stored, total); stored != total {
		t.Error("want the same number")
	}
}
