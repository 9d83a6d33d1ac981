package changelog

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// TestFollow checks that a consumer ends up with the database's rows despite crashes and switching between
// nodes, and that two nodes produce byte-identical streams.
func TestFollow(t *testing.T) {
	testenv.Extended(t, "is slow")
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			w := newFixture(t)
			w.Commit(cdctest.Tables, false)
			dir := t.TempDir()
			one, endOne := w.startFeed(dir)
			reader := newConsumer(t)
			reader.last = Start
			reader.followUntil(one, w.At())
			var two *Feed
			var wanderer *consumer
			crashes := 0
			for step := range 120 {
				held := r.IntN(5) == 0
				w.Commit(cdctest.RandomSQL(r, true), held)
				if step == 40 { // start a change log on a second node
					w.MarkDurable()
					two, _ = w.startFeed(t.TempDir())
					wanderer = newConsumer(t)
					wanderer.last = Start
					wanderer.followUntil(two, w.At())
				}
				if held {
					continue
				}
				switch r.IntN(8) {
				case 0:
					reader.followUntil(one, w.At())
				case 1:
					if wanderer != nil { // switch between the nodes at random
						wanderer.followUntil([]*Feed{one, two}[r.IntN(2)], w.At())
					}
				case 2: // simulate a crash
					again := crash(t, r, one)
					endOne()
					one, endOne = w.startFeed(again)
					crashes++
				}
			}
			w.MarkDurable()
			reader.followUntil(one, w.At())
			wanderer.followUntil(two, w.At())
			want := cdctest.Dump(t, w.Conn)
			for name, c := range map[string]*consumer{"the first reader": reader, "the wanderer": wanderer} {
				if got := cdctest.Dump(t, c.Conn); got != want {
					t.Errorf("%s has\n%.3000s\nwant\n%.3000s", name, got, want)
				}
				if len(c.Begins) != 1 {
					t.Errorf("%s had to begin %d times: %s", name, len(c.Begins), c.Begins)
				}
			}
			// The second consumer first receives the database's existing rows, up to a Complete event. From
			// then on, its events must match the first consumer's.
			from := slices.IndexFunc(wanderer.Stream, func(s string) bool { return strings.Contains(s, " "+Complete+" ") }) + 1
			first := slices.Index(reader.Stream, wanderer.Stream[from])
			if first < 0 || !slices.Equal(reader.Stream[first:], wanderer.Stream[from:]) {
				t.Errorf("two nodes say different things: %d events, %d", len(reader.Stream)-first, len(wanderer.Stream)-from)
			}
			t.Logf("%d events, %d crashes", len(reader.Stream), crashes)
		})
	}
}

// crash copies the files of the Feed f to a new directory and returns its path. The copy looks as it would
// after a crash in the middle of recording a transaction.
//
// crash first waits for the Feed's checkpoint file to exist, because recovery needs that file.
func crash(t *testing.T, r *rand.Rand, f *Feed) string {
	t.Helper()
	dbtest.Within(t, f.ready, "a list of changes")
	testenv.Succeeds(t, "a checkpoint", func() error { _, err := os.Stat(f.checkpointPath()); return err })
	again := t.TempDir()
	f.mu.Lock()
	defer f.mu.Unlock()
	testenv.Must(t, os.CopyFS(again, os.DirFS(f.cfg.Dir)))
	f.store.mu.Lock()
	last := f.store.segments[len(f.store.segments)-1]
	f.store.mu.Unlock()
	file, err := os.OpenFile(filepath.Join(again, filepath.Base(f.store.path(last.no))), os.O_APPEND|os.O_WRONLY, 0)
	testenv.Must(t, err)
	torn := appendEntry(appendEntry(nil, entryHead, []byte(`{}`)), entryPart, make([]byte, 100))
	_, err = file.Write(torn[:r.IntN(len(torn))])
	testenv.Must(t, err)
	testenv.Must(t, file.Close())
	return again
}

// TestOnlyFinal checks that a transaction is not published until it is durable on a quorum.
func TestOnlyFinal(t *testing.T) {
	w := newFixture(t)
	w.Commit(cdctest.Tables, false)
	f, _ := w.startFeed(t.TempDir())
	c := newConsumer(t)
	c.last = Start
	c.followUntil(f, w.At())
	w.Commit("INSERT INTO orders VALUES(1,'lost?',NULL)", true)
	time.Sleep(dbtest.Briefly)
	if at := f.store.position(); at.TXID != w.At().TXID-1 {
		t.Errorf("the list is at %v", at)
	}
	w.MarkDurable()
	c.followUntil(f, w.At())
	if got := c.Stream[len(c.Stream)-2]; !strings.Contains(got, `"after":{"id":1,"status":"lost?","note":null},"op":"c","key":{"id":1}`) {
		t.Error(got)
	}
}

// truncatedLog is a transaction log that reports ErrTruncated for reads that start before the position in
// its from field.
type truncatedLog struct {
	*txlog.Log
	from walstream.Position
}

func (c truncatedLog) Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error] {
	if after.Compare(c.from) < 0 {
		return func(yield func(*walstream.Txn, error) bool) { yield(nil, txlog.ErrTruncated) }
	}
	return c.Log.Since(db, after)
}

// TestLogTooShort checks change data capture when commits are missing from a node's transaction log. The node
// records their net effect as one transaction.
//
// A consumer that stopped before those commits continues normally. A consumer that has read some of them from
// another node must start over with all rows.
func TestLogTooShort(t *testing.T) {
	w := newFixture(t)
	w.Commit(cdctest.Tables, false)
	dir := t.TempDir()
	f, end := w.startFeed(dir)
	here, there := newConsumer(t), newConsumer(t)
	for _, c := range []*consumer{here, there} {
		c.last = Start
		c.followUntil(f, w.At())
	}
	end()
	other, _ := w.startFeed(t.TempDir()) // a second node's feed
	r := rand.New(rand.NewPCG(7, 7))
	for range 30 {
		w.Commit(cdctest.RandomSQL(r, false), false)
	}
	// This consumer reads 30 commits from the second node. The first node will merge these and the next 30 into
	// one transaction, because its transaction log will lack them. The consumer's position falls inside that
	// transaction, so it cannot resume on the first node.
	there.followUntil(other, w.At())
	for range 30 {
		w.Commit(cdctest.RandomSQL(r, false), false)
	}
	f = New(Config{Dir: dir, Name: "app", Log: truncatedLog{w.Log, w.At()}, Database: w, KeepBytes: 1 << 30, KeepFor: 7 * 24 * time.Hour})
	go f.Run(t.Context())
	here.followUntil(f, w.At())
	there.followUntil(f, w.At())
	want := cdctest.Dump(t, w.Conn)
	if len(here.Begins) != 1 || len(there.Begins) < 2 {
		t.Errorf("they had to begin %d and %d times: %s, %s", len(here.Begins), len(there.Begins), here.Begins, there.Begins)
	}
	for i, c := range []*consumer{here, there} {
		if got := cdctest.Dump(t, c.Conn); got != want {
			t.Errorf("reader %d has\n%.2000s\nwant\n%.2000s", i, got, want)
		}
	}
}

// laggingDB simulates a follower whose database is behind its transaction log.
type laggingDB struct {
	*fixture
	was  *pull.Snapshot
	left atomic.Int32 // how many more times Snapshot returns the stale snapshot
}

func (l *laggingDB) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	if l.left.Add(-1) >= 0 {
		return l.was, nil
	}
	return l.fixture.Snapshot(ctx)
}

// If a transaction is too large for the change log, clients get all rows again from a database snapshot.
// TestBeginsOnce checks that this happens only once.
//
// The test simulates a lagging follower, whose first snapshots lack the transaction. Using one would hit the
// same transaction again.
func TestBeginsOnce(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := &laggingDB{fixture: newFixture(t)}
	w.Commit(cdctest.Tables, false)
	f := New(Config{Dir: t.TempDir(), Name: "app", Log: w.Log, Database: w, KeepBytes: 2000, KeepFor: time.Hour})
	go f.Run(t.Context())
	c := newConsumer(t)
	c.last = Start
	c.followUntil(f, w.At())
	var err error
	w.was, err = w.fixture.Snapshot(t.Context())
	testenv.Must(t, err)
	w.left.Store(2)
	w.Commit("INSERT INTO loose VALUES(printf('%.*c',3000,'x'))", false)
	c.followUntil(f, w.At())
	if got, want := cdctest.Dump(t, c.Conn), cdctest.Dump(t, w.Conn); got != want || len(c.Begins) != 2 {
		t.Errorf("it had to begin %d times: %s; and has\n%.500s", len(c.Begins), c.Begins, got)
	}
}

func TestID(t *testing.T) {
	at := walstream.Position{Epoch: 3, TXID: 9, Checksum: walstream.ChecksumFlag | 5}
	for _, i := range []id{{at: at}, {at: at, event: 17}, {at: at, mergedEvent: 17}, {at: at, scan: &scanPos{}}, {at: at, event: 2, scan: &scanPos{table: `it's "odd"`, begun: true, rowid: -42}},
		{at: at, scan: &scanPos{table: "t", begun: true, key: "\x00-"}}, {at: at, scan: &scanPos{table: "t", backfill: true}},
		{at: at, event: 1, scan: &scanPos{backfill: true, queue: []string{"a_b", "c-d"}}}} {
		back, err := parseID(i.String())
		if err != nil || back.String() != i.String() || back.at != at || back.event != i.event || back.mergedEvent != i.mergedEvent || !reflect.DeepEqual(back.scan, i.scan) {
			t.Errorf("%s came back as %+v, %v", i, back, err)
		}
	}
	for _, s := range []string{"", "x", "lsb1-", at.Bookmark() + "-", at.Bookmark() + "--1", at.Bookmark() + "-3.4", at.Bookmark() + "-0.0", at.Bookmark() + "-1-2", at.Bookmark() + "-1-zz-", at.Bookmark() + "-1--5x", at.Bookmark() + "-1-2-3-4",
		at.Bookmark() + "-0-61-k", at.Bookmark() + "-0-61--x", at.Bookmark() + "-0-61--b_z", at.Bookmark() + "-0-61--b-"} {
		if i, err := parseID(s); err == nil {
			t.Errorf("%q is %+v", s, i)
		}
	}
}
