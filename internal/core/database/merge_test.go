package database

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Each test database has hotRows rows of hotBytes random bytes.
const (
	hotRows  = 10
	hotBytes = 40000
	hotSize  = hotRows * hotBytes
)

// hotPair is a primary whose application overwrites the same rows, and a follower that pulls from it.
type hotPair struct {
	primary, s *testNode
	app        *dbtest.Application
	stop       func()
	pulled     atomic.Int64 // bytes that the follower has pulled
	// onRead, if set, is called after each read from a connection, with the bytes pulled so far.
	onRead func(conn net.Conn, pulled int64)
}

func newHotPair(t *testing.T) *hotPair {
	p := &hotPair{}
	p.primary, p.s, p.app, p.stop = followed(t)
	p.app.Run("CREATE TABLE hot(id INTEGER PRIMARY KEY, v);")
	p.primary.reach(5)
	p.overwrite(hotRows)
	p.s.follow(p.primary, 1, timelineOf(), p.primary.d.TXLog.Last("app"))
	return p
}

// overwrite makes n commits, and returns the primary's messages for them.
func (p *hotPair) overwrite(n int) (messages []*stream.Message) {
	for i := range n {
		before := p.primary.d.TXLog.Last("app")
		p.app.Run(fmt.Sprintf("REPLACE INTO hot VALUES(%d, randomblob(%d));", i%hotRows, hotBytes))
		p.primary.reach(before.TXID + 1)
		messages = append(messages, p.primary.message(before))
	}
	return messages
}

// follower returns a follower of the primary in the given epoch, without running it.
func (p *hotPair) follower(mayMerge bool, starts ...walstream.Position) *Follower {
	dial := func(ctx context.Context) (net.Conn, error) {
		conn, err := p.primary.dial()(ctx)
		return &watchedConn{Conn: conn, onRead: func(n int) {
			if pulled := p.pulled.Add(int64(n)); p.onRead != nil {
				p.onRead(conn, pulled)
			}
		}}, err
	}
	return NewFollower(p.s.d, &Upstream{
		Epoch: walstream.Epoch(1 + len(starts)), Timeline: timelineOf(starts...), Primary: "n2",
		Dial: func(string) pull.Dialer { return dial }, Sources: func() []string { return []string{"n2"} },
		MayMerge: func(string) bool { return mayMerge },
	})
}

// run runs f until stop is called, which the test's cleanup also does.
func (p *hotPair) run(f *Follower) (stop func()) {
	p.s.forgetStreaming()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	stop = func() { cancel(); <-done }
	p.s.t.Cleanup(stop)
	return stop
}

// converge waits until the replica equals the primary. It checks that nothing was quarantined or repaired, and that
// at most the given number of bytes was pulled.
func (p *hotPair) converge(most int64) {
	t := p.s.t
	t.Helper()
	p.s.awaitVisible(p.primary.d.TXLog.Last("app"))
	p.s.until("stream", func() bool { return p.s.status().State == api.StateStreaming })
	const query = "SELECT hex(sha3_query('SELECT * FROM hot'))"
	if got, want := dbtest.SQLite(t, p.s.path, query), dbtest.SQLite(t, p.primary.path, query); got != want {
		t.Errorf("the replica's rows hash to %s, want %s", got, want)
	}
	if entries, err := p.s.d.Quarantine.List(); err != nil || len(entries) > 0 || p.s.counted().repairs > 0 {
		t.Errorf("quarantined %+v, %v; %d repairs", entries, err, p.s.counted().repairs)
	}
	if pulled := p.pulled.Load(); pulled > most {
		t.Errorf("pulled %d bytes, want at most %d", pulled, most)
	}
}

// A follower pulls only the transactions that the live stream has not delivered, also if it starts behind.
func TestEachTransactionCrossesOnce(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	f := p.follower(false)
	for i, m := range p.overwrite(12) {
		if i != 0 && i != 6 {
			f.Offer(m)
		}
	}
	p.run(f)
	p.converge(3 * hotBytes)
}

func TestReadReplicaFetchesOnlyTheNewestPages(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.overwrite(6 * hotRows)
	stop := p.run(p.follower(true))
	p.converge(hotSize * 3 / 2)
	stop()
	if log := p.s.d.TXLog; log.First("app") != log.Last("app") {
		t.Errorf("other nodes can pull the merged transaction after %s", log.First("app"))
	}
	if _, err := os.Stat(p.s.d.spoolPath()); !os.IsNotExist(err) {
		t.Errorf("the spool remains: %v", err)
	}
	p.s.crash()
	p.overwrite(1)
	p.run(p.follower(true))
	p.converge(hotSize*3/2 + 2*hotBytes)
}

func TestVoterReceivesEveryCommit(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	before := p.s.counted()
	p.overwrite(3 * hotRows)
	p.run(p.follower(false))
	p.converge(4 * hotSize)
	if steps := p.s.counted().steps - before.steps; steps != 3*hotRows {
		t.Errorf("applied %d transactions, want %d", steps, 3*hotRows)
	}
}

// If the primary fails during a merge, the replica keeps the pages that it has received, and gets the rest from the
// next primary.
func TestMergeResumesAfterAFailover(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.overwrite(4 * hotRows)
	p.onRead = func(conn net.Conn, pulled int64) {
		if pulled > hotSize*3/4 {
			p.s.d.Gate.Promise(2)
			conn.Close()
		}
	}
	stop := p.run(p.follower(true))
	p.s.until("election", func() bool { return p.s.d.Gate.Refuses(1) })
	stop()
	p.stop()
	p.onRead = nil
	start := p.primary.d.TXLog.Last("app")
	p.primary.lead(2)
	p.primary.until("a snapshot in the new epoch", func() bool {
		s, err := p.primary.d.Snapshot(t.Context())
		return err == nil && s.Close() == nil && s.Position.Epoch == 2
	})
	p.run(p.follower(true, start))
	p.converge(hotSize * 3 / 2)
}

// A crash after a merged transaction was logged is recovered from the log. No other node can pull that transaction,
// because it may need each commit.
func TestCrashDuringAMerge(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.overwrite(3 * hotRows)
	spool, err := pull.OpenSpool(p.s.d.spoolPath(), "app")
	testenv.Must(t, err)
	txn, err := p.follower(true).fetchMerged(t.Context(), "n2", spool, p.primary.d.TXLog.Last("app"))
	testenv.Must(t, err)
	testenv.Must(t, p.s.d.TXLog.Append(txn, nil))
	testenv.Must(t, spool.Close())
	p.s.crash()
	client := pull.NewClient(pull.ClientConfig{Dial: p.s.dial()})
	for _, err := range client.Since(t.Context(), pull.Since{Database: "app", After: txn.Pre}) {
		if !errors.Is(err, txlog.ErrTruncated) {
			t.Errorf("pull the merged transaction: got error %v, want %v", err, txlog.ErrTruncated)
		}
	}
	p.run(p.follower(true))
	p.converge(hotSize * 3 / 2)
	if first := p.s.d.TXLog.First("app"); first != txn.Post {
		t.Errorf("the log starts at %s, want %s, after the merged transaction", first, txn.Post)
	}
}

// A read replica whose live stream falls behind leaves the stream, fetches the newest pages and subscribes again.
func TestBackloggedStreamIsSkipped(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	f := p.follower(true)
	live := &f.Upstream.Live
	p.run(f)
	p.s.until("stream", func() bool { return p.s.status().State == api.StateStreaming })
	messages, paused := p.overwrite(4*hotRows), live.NextPause()
	f.Offer(messages[0])
	p.s.awaitVisible(messages[0].Header.Post)
	for _, ms := range []int{0, 1100} {
		live.Delivered(atMillis(-5000), atMillis(ms))
		f.ObserveTip(p.primary.d.TXLog.Last("app"), beatAt(ms))
	}
	p.converge(hotSize * 3 / 2)
	dbtest.Within(t, paused, "leave the stream")
	p.s.until("subscribe again", func() bool { return live.carries("app") })
}

// A message that was queued for long does not make the replica current.
func TestLagCountsFromTheCommit(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	f := p.follower(false)
	p.run(f)
	p.s.until("stream", func() bool { return p.s.status().State == api.StateStreaming })
	m, long := p.overwrite(1)[0], time.Now().Add(-time.Hour)
	f.Upstream.Live.Heard(Heartbeat{Clock: m.Header.Time.Add(-time.Minute), ClockAt: long})
	f.Offer(m)
	p.s.awaitVisible(m.Header.Post)
	if s := p.s.d.Progress.Status("app", "", long.Add(time.Hour)); s.Unconfirmed != 59*time.Minute {
		t.Errorf("the lag is %s, want 59m", s.Unconfirmed)
	}
}

func TestWorthMerging(t *testing.T) {
	const mb = 1 << 20
	at := func(txid walstream.TXID) walstream.Position { return dbtest.At(1, txid) }
	for name, tt := range map[string]struct {
		g    gap
		b    pull.Backlog
		want bool
	}{
		"overwrites":           {gap{}, pull.Backlog{Bytes: 24 * mb, MergedBytes: mb}, true},
		"1.5 times":            {gap{}, pull.Backlog{Bytes: 3 * mb, MergedBytes: 2 * mb}, true},
		"inserts":              {gap{}, pull.Backlog{Bytes: 11 * mb, MergedBytes: 10 * mb}, false},
		"tiny":                 {gap{}, pull.Backlog{Bytes: 20000, MergedBytes: 4000}, false},
		"mostly queued":        {gap{last: at(100), missing: 2}, pull.Backlog{End: at(100), Bytes: 24 * mb, MergedBytes: mb}, false},
		"large between queued": {gap{last: at(100)}, pull.Backlog{End: at(100), Bytes: 24 * mb, LargeBytes: 20 * mb, MergedBytes: mb}, true},
	} {
		if got := worthMerging(tt.b, tt.g.replayCost(tt.b)); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
