package database

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pull"
)

// batched is the number of transactions that follow the first minBacklog commits in [longBacklog].
const batched = 20

// longBacklog returns a pair whose follower has missed many commits, and the position after the first minBacklog.
func longBacklog(t *testing.T) (*hotPair, walstream.Position) {
	if !hasBatchSpace(t.TempDir()) {
		t.Skip("the disk has too little free space for batches")
	}
	p := newHotPair(t)
	before := p.primary.d.TXLog.Last("app")
	p.app.Run("PRAGMA synchronous=OFF; INSERT INTO hot VALUES(-1, 0);" + strings.Repeat("UPDATE hot SET v = v + 1 WHERE id = -1;", minBacklog-1))
	threshold := p.primary.reach(before.TXID + minBacklog)
	p.overwrite(batched)
	return p, threshold
}

// pullAll pulls the rest of the primary's log.
func (p *hotPair) pullAll(ctx context.Context) error {
	query := pull.Since{Database: "app", After: p.s.d.TXLog.Last("app")}
	return p.s.d.PullFrom(ctx, 1, timelineOf(), p.follower(false).Upstream.Dial("n2"), query)
}

// loggedSince returns the number of transactions that follow a position in the node's log.
func (s *testNode) loggedSince(start walstream.Position) (count int) {
	for _, err := range s.d.TXLog.Since("app", start) {
		testenv.Must(s.t, err)
		count++
	}
	return count
}

func TestLongBacklogIsLoggedWholeAndAppliedInBatches(t *testing.T) {
	t.Parallel()
	p, _ := longBacklog(t)
	start, before := p.s.d.TXLog.Last("app"), p.s.counted()
	p.run(p.follower(false))
	p.converge(1 << 40)
	after, want := p.s.counted(), p.primary.loggedSince(start)
	if got := p.s.loggedSince(start); got != want || after.applied-before.applied != minBacklog+batched {
		t.Errorf("logged %d of %d transactions, and applied %d commits", got, want, after.applied-before.applied)
	}
	if steps := after.steps - before.steps; steps >= want {
		t.Errorf("applied %d transactions in %d steps", want, steps)
	}
}

func TestInterruptedCatchUpAppliesWhatItHasLogged(t *testing.T) {
	t.Parallel()
	p, threshold := longBacklog(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p.onRead = func(conn net.Conn, _ int64) {
		if p.s.d.TXLog.Last("app").TXID > threshold.TXID {
			cancel()
			conn.Close()
		}
	}
	err := p.pullAll(ctx)
	last := p.s.d.TXLog.Last("app")
	if err == nil || Unapplied(err) || p.s.d.HeldBack() || p.s.d.Replica().Applied() != last {
		t.Errorf("logged up to %s, and applied up to %s: %v", last, p.s.d.Replica().Applied(), err)
	}
}

func TestBatchWithWrongChecksumStaysInvisible(t *testing.T) {
	t.Parallel()
	p, _ := longBacklog(t)
	const untouched, query = 2, "SELECT hex(sha3_query('SELECT * FROM hot'))" // page 2 belongs to table t
	var before string
	p.onRead = func(net.Conn, int64) {
		if before == "" && p.s.d.HeldBack() {
			before = dbtest.SQLite(t, p.s.path, query)
			p.s.d.Table.Set(untouched, p.s.d.Table.Get(untouched)^2)
		}
	}
	err := p.pullAll(t.Context())
	if !errors.Is(err, apply.ErrChecksum) || !Unapplied(err) {
		t.Errorf("the pull ended with %v", err)
	}
	if dbtest.SQLite(t, p.s.path, query) != before {
		t.Error("the replica's rows have changed")
	}
}

func TestBatchesNeedFreeSpaceOnBothDisks(t *testing.T) {
	t.Parallel()
	const ample, scarce = 2<<30 + 16<<20, 2<<30 - 16<<20
	primary, _, app, _ := followed(t)
	cases := []struct {
		databaseDisk, dataDisk int64
		wantBatches            bool
		follower               *testNode
	}{
		{databaseDisk: ample, dataDisk: ample, wantBatches: true},
		{databaseDisk: scarce, dataDisk: ample},
		{databaseDisk: ample, dataDisk: scarce},
	}
	start := primary.d.TXLog.Last("app")
	for i, c := range cases {
		dir, path := testenv.Tmpfs(t, t.TempDir(), c.dataDisk), filepath.Join(testenv.Tmpfs(t, t.TempDir(), c.databaseDisk), "app.db")
		s := &testNode{t: t, dir: dir, path: path}
		s.open()
		t.Cleanup(s.close)
		s.following(primary, 1, timelineOf(), func(*Follower) {
			s.until("stream", func() bool { return s.status().State == api.StateStreaming })
		})
		cases[i].follower = s
	}
	app.Run("PRAGMA synchronous=OFF; CREATE TABLE n AS SELECT 0 AS v;" + strings.Repeat("UPDATE n SET v = v + 1;", minBacklog-1))
	primary.reach(start.TXID + minBacklog)
	for i := range walstream.TXID(batched) {
		app.Insert(4 + int(i))
		primary.reach(start.TXID + minBacklog + i + 1)
	}
	transactions := primary.loggedSince(start)
	for _, c := range cases {
		s, before := c.follower, c.follower.counted().steps
		testenv.Must(t, s.d.PullFrom(t.Context(), 1, timelineOf(), primary.dial(), pull.Since{Database: "app", After: start}))
		s.awaitVisible(primary.d.TXLog.Last("app"))
		if steps := s.counted().steps - before; (steps < transactions) != c.wantBatches {
			t.Errorf("disks of %d and %d MiB: applied %d transactions in %d steps", c.databaseDisk>>20, c.dataDisk>>20, transactions, steps)
		}
	}
}
