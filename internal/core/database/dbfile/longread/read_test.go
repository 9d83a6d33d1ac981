package longread

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// database is a SQLite file whose commits reach a Group, as they do through capture.
type database struct {
	Group
	t            *testing.T
	path         string
	file         *sqlitedb.DB
	table        *pagesum.Table
	transactions atomic.Int32 // open snapshots of reads

	shipping sync.Mutex // held from a commit until it is saved
	pages    [][]byte   // as of the last saved commit
}

func newDatabase(t *testing.T) *database {
	testenv.Tool(t, "sqlite3")
	testenv.Extended(t, "is slow")
	t.Parallel()
	d := &database{t: t, path: filepath.Join(t.TempDir(), "app.db")}
	dbtest.CreateTable(t, d.path)
	var err error
	d.file, err = sqlitedb.Open(t.Context(), d.path, sqlitedb.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, d.file.Close()) })
	d.table = pagesum.New(d.file.PageSize())
	d.commit("INSERT INTO t SELECT randomblob(3000) FROM generate_series(1, 20)", true)
	return d
}

// commit runs sql and saves the changed pages. Unless readable is set, their previous images are lost.
func (d *database) commit(sql string, readable bool) {
	d.shipping.Lock()
	defer d.shipping.Unlock()
	dbtest.SQLite(d.t, d.path, "PRAGMA synchronous=OFF; "+sql)
	s, err := d.file.Snapshot(d.t.Context(), false)
	testenv.Must(d.t, err)
	defer s.Close()
	pages := make([][]byte, s.PageCount())
	for i := range pages {
		pages[i] = make([]byte, s.PageSize())
		testenv.Must(d.t, s.ReadPages(uint32(i+1), pages[i]))
	}
	txn := &walstream.Txn{Header: walstream.Header{PageCount: s.PageCount()}}
	txn.Pages = func(yield func(walstream.Page, error) bool) {
		for i, page := range pages {
			changed := i >= len(d.pages) || !bytes.Equal(page, d.pages[i])
			if changed && !yield(walstream.Page{No: uint32(i + 1), Data: page}, nil) {
				return
			}
		}
	}
	testenv.Must(d.t, d.Save(txn, d.table, func(no uint32, dst []byte) bool {
		copy(dst, d.pages[no-1])
		return readable
	}))
	d.pages = pages
	d.table.Resize(s.PageCount())
	for i, page := range pages {
		d.table.Set(uint32(i+1), pagesum.Page(uint32(i+1), page))
	}
}

// start starts a read, and returns the pages that it must deliver.
func (d *database) start() (*Read, [][]byte) {
	s, err := d.file.Snapshot(d.t.Context(), false)
	testenv.Must(d.t, err)
	d.transactions.Add(1)
	r, err := d.Start(d.t.Context(), Source{
		Name: "app", Path: d.path, Dir: d.t.TempDir(), File: d.file, Table: d.table,
		Snapshot: &pull.Snapshot{
			PageSize: s.PageSize(), PageCount: s.PageCount(), Sums: d.table.Clone(), ReadPages: s.ReadPages,
			Close: func() error {
				defer d.transactions.Add(-1)
				return s.Close()
			},
		},
		Flush: func(context.Context) error {
			d.shipping.Lock()
			defer d.shipping.Unlock()
			return nil
		},
		View: func(ctx context.Context) (*sqlitedb.Snapshot, func() error, error) {
			if d.transactions.Load() > 0 {
				d.t.Error("View was called during the read's transaction, which deadlocks with a closing database")
			}
			view, err := d.file.Snapshot(ctx, false)
			return view, view.Close, err
		},
	})
	testenv.Must(d.t, err)
	d.t.Cleanup(func() { _ = r.Close() })
	return r, d.pages
}

// grow makes the WAL larger than it has ever been, and changes half of the rows.
func (d *database) grow() {
	size, err := d.file.WALBytes()
	testenv.Must(d.t, err)
	d.commit(fmt.Sprintf("UPDATE t SET a = randomblob(3000) WHERE rowid %% 2 = 0; INSERT INTO t VALUES (randomblob(%d))", size), true)
}

// startWithoutTransaction is like start, but waits until the read has ended its transaction.
func (d *database) startWithoutTransaction() (*Read, [][]byte) {
	r, want := d.start()
	d.grow()
	testenv.Eventually(d.t, "the read ends its transaction", func() bool { return d.transactions.Load() == 0 })
	return r, want
}

func wantPages(t *testing.T, r *Read, want [][]byte) {
	t.Helper()
	got := make([]byte, r.PageSize)
	for i, page := range want {
		if err := r.ReadPage(uint32(i+1), got); err != nil || !bytes.Equal(got, page) {
			t.Fatalf("page %d is not the snapshot's (error: %v)", i+1, err)
		}
	}
}

func wantFailure(t *testing.T, r *Read, want error) {
	t.Helper()
	testenv.Eventually(t, "the read fails", func() bool {
		_, _, err := r.Observe()
		return err != nil
	})
	if err := r.ReadPage(1, make([]byte, r.PageSize)); !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func TestReadKeepsItsPagesWithoutATransaction(t *testing.T) {
	for name, sql := range map[string]string{
		"overwritten": "UPDATE t SET a = randomblob(3000)",
		"truncated":   "DELETE FROM t WHERE rowid > 2; VACUUM",
	} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t)
			r, want := d.startWithoutTransaction()
			if !d.Saving() {
				t.Error("checkpoints are not limited during the read")
			}
			d.commit("PRAGMA secure_delete=FAST; "+sql, true)
			wantPages(t, r, want)
			testenv.Must(t, r.Close())
			if d.Saving() {
				t.Error("checkpoints are still limited after the read")
			}
		})
	}
}

func TestClosingDatabaseEndsATransaction(t *testing.T) {
	d := newDatabase(t)
	r, _ := d.start()
	d.SetClosing(true)
	wantFailure(t, r, pull.ErrUnknownDatabase)
	if d.transactions.Load() != 0 {
		t.Error("the failed read still holds its transaction")
	}
}

func TestLostPageFailsTheReadAndTheNextKeepsItsTransaction(t *testing.T) {
	d := newDatabase(t)
	r, _ := d.startWithoutTransaction()
	d.commit("UPDATE t SET a = randomblob(3000)", false)
	wantFailure(t, r, errOverwritten)

	r, want := d.start()
	d.grow()
	// A checkpoint that waits for readers is reported only by a read that has kept its transaction.
	app, done := dbtest.NewApplication(t, d.path), make(chan struct{})
	go func() {
		defer close(done)
		app.Run("PRAGMA busy_timeout=60000; PRAGMA wal_checkpoint(TRUNCATE);")
	}()
	testenv.Eventually(t, "the read reports the waiting checkpoint", func() bool {
		_, waiting, _ := r.Observe()
		return waiting
	})
	wantPages(t, r, want)
	testenv.Must(t, r.Close())
	dbtest.Within(t, done, "the checkpoint")

	d.startWithoutTransaction() // only one read keeps its transaction
}
