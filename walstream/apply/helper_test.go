package apply_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// source plays the primary in tests: it runs SQL on a database and builds transactions from the resulting WAL
// frames. It relies on the WAL never being checkpointed.
type source struct {
	db    *sqlitedb.DB
	app   *sqlitedb.Conn
	table *pagesum.Table
	frame uint32 // last WAL frame read
	pos   walstream.Position
}

// newSource creates a database, runs the statements, and returns the resulting content as transaction 1.
func newSource(t testing.TB, pageSize int, statements ...string) (*source, *walstream.Txn) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "source.db")
	script := fmt.Sprintf("pragma page_size=%d; pragma journal_mode=wal; create table first(x);", pageSize)
	shell(t, path, script)
	db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	s := &source{db: db, table: pagesum.New(db.PageSize()), pos: walstream.Position{Epoch: 1}}
	if s.app, err = db.Conn(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.exec(t, append([]string{"pragma synchronous=off"}, statements...)...)
	snap, err := db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	pages := map[uint32][]byte{}
	for no := uint32(1); no <= snap.PageCount(); no++ {
		buf := make([]byte, db.PageSize())
		if err := snap.ReadPage(no, buf); err != nil {
			t.Fatal(err)
		}
		pages[no] = buf
	}
	s.frame = snap.Header().MaxFrame
	return s, s.txn(pages, snap.PageCount())
}

func (s *source) exec(t testing.TB, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		if err := s.app.Exec(sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// step runs the statements on the source and returns their changes as one transaction.
func (s *source) step(t testing.TB, statements ...string) *walstream.Txn {
	t.Helper()
	s.exec(t, statements...)
	h, ok := s.db.Index().Header()
	if !ok {
		t.Fatal("source has no valid header")
	}
	pages := map[uint32][]byte{}
	for f := s.frame + 1; f <= h.MaxFrame; f++ {
		buf := make([]byte, h.PageSize+sqlitefile.FrameHeaderSize)
		if _, err := s.db.Wal().ReadAt(buf, sqlitefile.FrameOffset(f, h.PageSize)); err != nil {
			t.Fatal(err)
		}
		if no := sqlitefile.ParseFrameHeader(buf).PageNo; no <= h.PageCount {
			pages[no] = buf[sqlitefile.FrameHeaderSize:]
		}
	}
	s.frame = h.MaxFrame
	return s.txn(pages, h.PageCount)
}

// txn builds the next transaction from pages and advances the source's position.
func (s *source) txn(pages map[uint32][]byte, pageCount uint32) *walstream.Txn {
	u := s.table.Begin(pageCount, nil)
	for no, data := range pages {
		u.Set(no, pagesum.Page(no, data))
	}
	pre := s.pos
	s.pos.TXID++
	s.pos.Checksum = u.Checksum()
	u.Commit(s.pos)
	return &walstream.Txn{
		Header: walstream.Header{
			Database: "app", Kind: walstream.KindPages, PageSize: s.db.PageSize(), PageCount: pageCount,
			Time: time.UnixMilli(1700000000000), Pre: pre, Post: s.pos,
		},
		Pages: pagesOf(pages),
	}
}

func pagesOf(pages map[uint32][]byte) walstream.Pages {
	order := slices.Sorted(maps.Keys(pages))
	return func(yield func(walstream.Page, error) bool) {
		for _, no := range order {
			if !yield(walstream.Page{No: no, Data: pages[no]}, nil) {
				return
			}
		}
	}
}

// epoch simulates a change of primary. It returns a transaction without pages that advances the epoch by one.
func (s *source) epoch() *walstream.Txn {
	pre := s.pos
	s.pos.Epoch++
	return &walstream.Txn{
		Header: walstream.Header{Database: "app", Kind: walstream.KindEpoch, Pre: pre, Post: s.pos},
		Pages:  walstream.NoPages,
	}
}

// testReplica bundles a Replica with its database and checksum table.
type testReplica struct {
	path  string
	db    *sqlitedb.DB
	table *pagesum.Table
	*apply.Replica
}

// create creates a replica in dir from the first transaction and returns its path.
func create(t testing.TB, dir string, first *walstream.Txn) string {
	t.Helper()
	path := filepath.Join(dir, "copy.db")
	table, err := pagesum.Open(path+".sums", first.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	err = apply.Create(t.Context(), path, &first.Header, first.Pages, apply.CreateOptions{Table: table, StatePath: path + ".state"})
	if err != nil {
		t.Fatal(err)
	}
	if err := table.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// open opens a replica and prepares it for applying transactions, by making it read-only for other SQLite
// clients.
func open(t testing.TB, path string, change func(*apply.Config)) *testReplica {
	t.Helper()
	c, err := tryOpen(path, change)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.close(t) })
	if err := c.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

func tryOpen(path string, change func(*apply.Config)) (*testReplica, error) {
	db, err := sqlitedb.Open(context.Background(), path, sqlitedb.Options{})
	if err != nil {
		return nil, err
	}
	table, err := pagesum.Open(path+".sums", db.PageSize())
	if err != nil {
		return nil, err
	}
	config := apply.Config{DB: db, Table: table, StatePath: path + ".state", IdleAfter: 50 * time.Millisecond}
	if change != nil {
		change(&config)
	}
	r, err := apply.Open(config)
	if err != nil {
		return nil, err
	}
	return &testReplica{path: path, db: db, table: table, Replica: r}, nil
}

// close shuts the replica down cleanly. Later calls do nothing.
func (c *testReplica) close(t testing.TB) {
	t.Helper()
	if c.db == nil {
		return
	}
	err1 := c.Close(context.Background())
	err2 := c.db.Close()
	err3 := c.table.Close()
	c.db = nil
	if err1 != nil || err2 != nil || err3 != nil {
		t.Errorf("close copy: %v %v %v", err1, err2, err3)
	}
}

func (c *testReplica) mustApply(t testing.TB, txns ...*walstream.Txn) {
	t.Helper()
	for _, txn := range txns {
		if err := c.Apply(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
	}
}

// run runs Run until the test ends or the returned function is called.
func (c *testReplica) run(t testing.TB) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.Run(ctx)
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}

// shell runs a script in the sqlite3 shell, a separate process with its own SQLite library, and returns the
// output.
func shell(t testing.TB, path, script string) string {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	out, err := tryShell(path, script)
	if err != nil {
		t.Fatalf("sqlite3 %s %q: %v: %s", path, script, err, out)
	}
	return out
}

func tryShell(path, script string) (string, error) {
	out, err := exec.Command("sqlite3", "-cmd", ".timeout 2000", path, script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// assertSameRows runs the queries on the source and on the replica at path, using the sqlite3 shell, and
// fails if the results differ.
func assertSameRows(t testing.TB, s *source, path string, queries ...string) {
	t.Helper()
	queries = append(queries, "select name, sql from sqlite_schema order by 1")
	script := strings.Join(queries, "; select '---'; ")
	got, want := shell(t, path, "pragma integrity_check; "+script), "ok\n"+shell(t, s.db.Path(), script)
	if got != want {
		at := 0 // offset of the first difference
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		at = max(at-100, 0)
		t.Fatalf("%s, from byte %d on:\ncopy   %.300s\nsource %.300s", script, at, got[at:], want[at:])
	}
}

// TestMain runs the tests. If APPLY_TEST_ROLE is set, the process is instead a helper that a test started,
// such as a reader or an applier.
func TestMain(m *testing.M) {
	if role := os.Getenv("APPLY_TEST_ROLE"); role != "" {
		os.Exit(runRole(role, os.Args[1:]))
	}
	os.Exit(m.Run())
}
