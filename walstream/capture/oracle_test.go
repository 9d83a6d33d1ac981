package capture_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// oracle is a Sink that rebuilds the database in memory from the shipped transactions and validates each of
// them.
type oracle struct {
	mu      sync.Mutex
	size    int
	pages   []byte
	pos     walstream.Position
	place   walstream.WALPosition
	txns    int
	fail    func(t *walstream.Txn) error // if set, called first; an error rejects the transaction
	changed chan struct{}                // closed and replaced each time a transaction is accepted
}

func newOracle() *oracle { return &oracle{changed: make(chan struct{})} }

func (o *oracle) Ship(_ context.Context, t *walstream.Txn) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fail != nil {
		if err := o.fail(t); err != nil {
			return err
		}
	}
	if err := o.apply(t); err != nil {
		return fmt.Errorf("%w: transaction %s: %w", errOracle, t.Post, err)
	}
	o.pos, o.place = t.Post, t.WAL
	o.txns++
	close(o.changed)
	o.changed = make(chan struct{})
	return nil
}

var errOracle = errors.New("the rules were broken")

func (o *oracle) apply(t *walstream.Txn) error {
	if t.Pre != o.pos {
		return fmt.Errorf("begins at %s, not at %s", t.Pre, o.pos)
	}
	if t.Post.TXID <= t.Pre.TXID || t.Post.Epoch == 0 || t.Kind != walstream.KindPages || t.WAL == (walstream.WALPosition{}) {
		return fmt.Errorf("header %+v", t.Header)
	}
	o.size = int(t.PageSize)
	old := len(o.pages) / o.size
	count := int(t.PageCount)
	if count < old {
		o.pages = o.pages[:count*o.size]
	}
	o.pages = append(o.pages, make([]byte, count*o.size-len(o.pages))...)
	missing := max(count-old, 0)
	lock := sqlitefile.LockBytePage(t.PageSize)
	if int(lock) > old && int(lock) <= count {
		missing--
	}
	for range 2 { // Pages must support repeated iteration
		last, grown := uint32(0), 0
		for p, err := range t.Pages {
			switch {
			case err != nil:
				return err
			case p.No <= last || p.No > t.PageCount || p.No == lock || len(p.Data) != o.size:
				return fmt.Errorf("page %d of %d after page %d", p.No, count, last)
			case p.No == 1 && sqlitefile.Mark(p.Data) != sqlitefile.MarkWAL:
				return errors.New("page 1 is not normalised")
			}
			last = p.No
			if int(p.No) > old {
				grown++
			}
			copy(o.pages[int(p.No-1)*o.size:], p.Data)
		}
		if grown != missing {
			return fmt.Errorf("%d pages of growth are there, %d expected", grown, missing)
		}
	}
	return nil
}

// checksum computes the checksum of the rebuilt database with the LTX reference library.
func (o *oracle) checksum() walstream.Checksum {
	o.mu.Lock()
	defer o.mu.Unlock()
	sum := walstream.ChecksumFlag
	for no := 1; no <= len(o.pages)/max(o.size, 1); no++ {
		if uint32(no) != ltx.LockPgno(uint32(o.size)) {
			sum = sum.XOR(walstream.Checksum(ltx.ChecksumPage(uint32(no), o.pages[(no-1)*o.size:no*o.size])))
		}
	}
	return sum
}

func (o *oracle) position() walstream.Position {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pos
}

// fixture is a test database with its Capture and an oracle, the Sink that rebuilds the database from the
// shipped transactions.
type fixture struct {
	t      testing.TB
	path   string
	db     *sqlitedb.DB
	table  *pagesum.Table
	oracle *oracle
	c      *capture.Capture
	stop   func() error
}

// templates caches the content of newly created databases, keyed by their pragmas.
var templates sync.Map

// newDatabase creates a WAL database with the sqlite3 shell, or from the template cache, and returns its
// path.
func newDatabase(t testing.TB, pragmas ...string) string {
	t.Helper()
	path, key := filepath.Join(t.TempDir(), "app.db"), strings.Join(pragmas, ";")
	if b, ok := templates.Load(key); ok {
		if err := os.WriteFile(path, b.([]byte), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	shell(t, path, append(pragmas, "pragma journal_mode=wal", "create table t(k integer primary key, v)",
		"create table log(id integer primary key)", "insert into t(v) values('first')")...)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	templates.Store(key, b)
	return path
}

// newFixture opens the database at path. Call start to begin capturing.
func newFixture(t testing.TB, path string) *fixture {
	t.Helper()
	w := &fixture{t: t, path: path, oracle: newOracle()}
	w.openDB()
	w.table = pagesum.New(w.db.PageSize())
	t.Cleanup(w.close)
	return w
}

func (w *fixture) openDB() {
	w.t.Helper()
	var err error
	if w.db, err = sqlitedb.Open(w.t.Context(), w.path, sqlitedb.Options{}); err != nil {
		w.t.Fatal(err)
	}
}

// start creates a Capture at the last shipped position, calls Resume (or Rebase if the WAL is discontinuous),
// and runs the Capture in the background.
func (w *fixture) start(change func(*capture.Config)) {
	w.t.Helper()
	w.newCapture(change)
	err := w.c.Resume(w.t.Context())
	if errors.Is(err, capture.ErrDiscontinuous) {
		_, err = w.c.Rebase(w.t.Context())
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.run()
}

func (w *fixture) newCapture(change func(*capture.Config)) {
	w.t.Helper()
	cfg := capture.Config{
		DB: w.db, Name: "app", Epoch: 1, Start: w.oracle.pos, WAL: w.oracle.place, Table: w.table, Sink: w.oracle,
	}
	if change != nil {
		change(&cfg)
	}
	var err error
	if w.c, err = capture.New(cfg); err != nil {
		w.t.Fatal(err)
	}
}

func (w *fixture) run() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	c := w.c
	go func() { done <- c.Run(ctx) }()
	w.stop = sync.OnceValue(func() error {
		cancel()
		return errors.Join(<-done, c.Close())
	})
}

func (w *fixture) close() {
	if w.stop != nil {
		if err := w.stop(); err != nil {
			w.t.Error(err)
		}
	}
	if err := w.db.Close(); err != nil {
		w.t.Error(err)
	}
}

// uncaptured returns the number of commits not yet captured, or -1 if it cannot be determined.
func (w *fixture) uncaptured() int {
	w.t.Helper()
	n, proven, err := capture.Uncaptured(w.t.Context(), w.db, w.c.WALPosition(), nil)
	if err != nil {
		w.t.Fatal(err)
	}
	h, err := w.db.Header(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	if !proven && h.MaxFrame > 0 {
		return -1
	}
	return n
}

// sinkBlocker returns functions that block and unblock the Sink.
func (w *fixture) sinkBlocker() (block, unblock func()) {
	free, blocked := make(chan struct{}), atomic.Bool{}
	w.oracle.fail = func(*walstream.Txn) error {
		if blocked.Load() {
			<-free
		}
		return nil
	}
	return func() { blocked.Store(true) }, func() { close(free) }
}

// awaitCommits waits until five more commits have been shipped.
func (w *fixture) awaitCommits() {
	w.t.Helper()
	from := w.oracle.position().TXID
	testenv.Eventually(w.t, "the application commits", func() bool { return w.oracle.position().TXID >= from+5 })
}

// awaitCaptured waits until every commit has been shipped. No application may write meanwhile.
func (w *fixture) awaitCaptured() {
	w.t.Helper()
	deadline := time.Now().Add(testTimeout)
	for n := w.uncaptured(); n != 0; n = w.uncaptured() {
		if time.Now().After(deadline) {
			w.t.Fatalf("%d commits are not captured (-1: not proven)", n)
		}
		w.oracle.mu.Lock()
		changed := w.oracle.changed
		w.oracle.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// finish waits for all commits to be shipped, stops the capture and closes the database. It checks that the
// database rebuilt from the shipped transactions matches the original byte for byte. It also checks that the
// rows of the SQL table "log" have exactly the given IDs.
func (w *fixture) finish(ids []int64) {
	w.t.Helper()
	w.awaitCaptured()
	if err := w.stop(); err != nil {
		w.t.Fatal(err)
	}
	if err := w.db.Close(); err != nil {
		w.t.Fatal(err)
	}
	w.compare(ids)
}

// compare checks that the database rebuilt from the shipped transactions matches the original byte for byte. It
// also checks that the rows of the SQL table "log" have exactly the given IDs. This process must not have the
// database open.
func (w *fixture) compare(ids []int64) {
	w.t.Helper()
	shell(w.t, w.path, "pragma wal_checkpoint(truncate)")
	want, err := os.ReadFile(w.path)
	if err != nil {
		w.t.Fatal(err)
	}
	sqlitefile.Normalise(want)
	size := w.oracle.size
	if len(want) != len(w.oracle.pages) {
		w.t.Errorf("the database has %d pages, the copy %d", len(want)/size, len(w.oracle.pages)/size)
	}
	bad := 0
	for off := 0; off+size <= min(len(want), len(w.oracle.pages)); off += size {
		if !bytes.Equal(want[off:off+size], w.oracle.pages[off:off+size]) {
			if bad++; bad < 5 {
				w.t.Errorf("page %d differs", off/size+1)
			}
		}
	}
	if got, want := w.oracle.pos.Checksum, w.oracle.checksum(); got != want {
		w.t.Errorf("checksum %s, want %s", got, want)
	}
	if got := w.table.Checksum(); got != w.oracle.pos.Checksum {
		w.t.Errorf("table has checksum %s, position %s", got, w.oracle.pos)
	}
	copied := filepath.Join(w.t.TempDir(), "copy.db")
	if err := os.WriteFile(copied, w.oracle.pages, 0o600); err != nil {
		w.t.Fatal(err)
	}
	sound, rows, _ := strings.Cut(shell(w.t, copied, "pragma integrity_check", "select id from log order by id"), "\n")
	if sound != "ok" {
		w.t.Fatalf("integrity_check: %s", sound)
	}
	compareIDs(w.t, rows, ids)
}

func compareIDs(t testing.TB, text string, ids []int64) {
	t.Helper()
	var got []int64
	for _, f := range strings.Fields(text) {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, n)
	}
	slices.Sort(ids)
	if !slices.Equal(got, ids) {
		t.Errorf("the copy has %d rows in log, %d were committed", len(got), len(ids))
	}
}
