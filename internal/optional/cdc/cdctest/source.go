// Package cdctest provides a source database and a consumer for testing change data capture.
package cdctest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"github.com/lsnode/lsnode/walstream/txlog"
)

const pageSize = 1024

// Source is a real database and a transaction log of its commits. It implements changelog.Database.
type Source struct {
	T    *testing.T
	path string
	Conn *sql.Conn
	Log  *txlog.Log

	mu    sync.Mutex
	image [][]byte // the database's pages as of the last commit; guarded by mu
	// at is the position of the database's last commit. It is guarded by mu.
	at    walstream.Position
	final walstream.Position // position that counts as durable on a quorum; guarded by mu
	more  chan struct{}      // closed and replaced by MarkDurable; guarded by mu
}

// New returns a Source with an empty database.
func New(t *testing.T) *Source {
	t.Helper()
	w := &Source{T: t, path: filepath.Join(t.TempDir(), "app.db"), more: make(chan struct{}),
		at: walstream.Position{Epoch: 1}}
	w.Conn = open(t, w.path)
	w.must(fmt.Sprintf("PRAGMA page_size=%d", pageSize))
	w.must("PRAGMA journal_mode=MEMORY")
	var err error
	w.Log, err = txlog.Open(filepath.Join(t.TempDir(), "log"), txlog.Options{SegmentSize: 64 << 10})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, w.Log.Close()) })
	testenv.Must(t, w.Log.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Post: w.at}))
	return w
}

func open(t *testing.T, path string) *sql.Conn {
	t.Helper()
	db, err := sql.Open("sqlite3", path)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	conn, err := db.Conn(t.Context())
	testenv.Must(t, err)
	_, err = conn.ExecContext(t.Context(), "PRAGMA synchronous=OFF")
	testenv.Must(t, err)
	return conn
}

func (w *Source) must(q string) {
	w.T.Helper()
	if _, err := w.Conn.ExecContext(context.Background(), q); err != nil {
		w.T.Fatalf("%s: %v", q, err)
	}
}

// Commit runs script and logs the changed pages as one transaction. Normally the transaction immediately counts
// as durable on a quorum. If the held argument is true, that is delayed until the next call to MarkDurable.
func (w *Source) Commit(script string, held bool) {
	w.T.Helper()
	w.must(script)
	b, err := os.ReadFile(w.path)
	testenv.Must(w.T, err)
	now := slices.Collect(slices.Chunk(b, pageSize))
	sqlitefile.Normalise(now[0])
	w.mu.Lock()
	was := w.image
	w.mu.Unlock()
	post := w.at
	post.TXID++
	post.Checksum = walstream.ChecksumFlag | walstream.Checksum(post.TXID)<<8 | walstream.Checksum(post.Epoch)
	testenv.Must(w.T, w.Log.Append(&walstream.Txn{Header: walstream.Header{
		Database: "app", Kind: walstream.KindPages, PageSize: pageSize, PageCount: uint32(len(now)),
		Time: time.UnixMilli(1754630400000 + int64(post.TXID)).UTC(), Pre: w.at, Post: post,
	}, Pages: func(yield func(walstream.Page, error) bool) {
		for i, page := range now {
			if (i >= len(was) || !bytes.Equal(was[i], page)) && !yield(walstream.Page{No: uint32(i + 1), Data: page}, nil) {
				return
			}
		}
	}}, nil))
	w.mu.Lock()
	w.image, w.at = now, post
	w.mu.Unlock()
	if !held {
		w.MarkDurable()
	}
}

// MarkDurable marks all logged transactions as durable on a quorum.
func (w *Source) MarkDurable() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.final = w.at
	close(w.more)
	w.more = make(chan struct{})
}

// At returns the database's current position.
func (w *Source) At() walstream.Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at
}

// Final implements changelog.Database. There is no real quorum in tests, so it returns the position that the
// test last declared durable with [Source.MarkDurable]. The returned channel is closed at the next such call.
func (w *Source) Final() (walstream.Position, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.final, w.more
}

// Fate implements changelog.Database, for a primary that has had no failover.
func (w *Source) Fate(at walstream.Position, _ time.Time) fate.Fate {
	return fate.View{Has: w.Log.Last("app"), Current: true}.Of(at)
}

func (w *Source) CanPause(walstream.Position) bool { return false }

func (w *Source) Snapshot(context.Context) (*pull.Snapshot, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	image := w.image
	return &pull.Snapshot{Position: w.at, PageSize: pageSize, PageCount: uint32(len(image)),
		Close: func() error { return nil }, ReadPages: func(first uint32, buf []byte) error {
			for i := range len(buf) / pageSize {
				copy(buf[i*pageSize:], image[int(first)-1+i])
			}
			return nil
		}}, nil
}

func (w *Source) Clone(*os.File) error { return errors.ErrUnsupported }

// RandomSQL returns a random script for a database that has the tables in [Tables]. The script changes rows or
// the schema. If vacuum is set, it may be a VACUUM instead.
func RandomSQL(r *rand.Rand, vacuum bool) string {
	value := func() string {
		return []string{"NULL", fmt.Sprint(r.IntN(100)), "1.5", "7.0", "'it''s <b>'", "x'00ff'", "'é\"\\'",
			fmt.Sprintf("zeroblob(%d)", r.IntN(5000)), fmt.Sprintf("printf('%%.*c',%d,'x')", r.IntN(4000))}[r.IntN(9)]
	}
	one := func() string {
		switch r.IntN(11) {
		case 0, 1:
			return fmt.Sprintf("REPLACE INTO orders(id,status,note) VALUES(%d,%s,%s)", r.IntN(60), value(), value())
		case 2:
			return fmt.Sprintf("UPDATE orders SET status=%s WHERE id%%7=%d", value(), r.IntN(7))
		case 3:
			return fmt.Sprintf("DELETE FROM orders WHERE id%%9=%d", r.IntN(9))
		case 4, 5:
			return fmt.Sprintf("REPLACE INTO named(name,v) VALUES('n%d',%s)", r.IntN(20), value())
		case 6:
			return fmt.Sprintf("UPDATE OR REPLACE named SET name='n%d' WHERE name='n%d'", r.IntN(20), r.IntN(20))
		case 7:
			return fmt.Sprintf("REPLACE INTO pairs VALUES(%d,'p%d',%s)", r.IntN(5), r.IntN(9), value())
		case 8:
			return "DELETE FROM pairs WHERE a=" + fmt.Sprint(r.IntN(5))
		case 9:
			return fmt.Sprintf("INSERT INTO loose VALUES(%s)", value())
		}
		return fmt.Sprintf("DELETE FROM loose WHERE rowid%%5=%d", r.IntN(5))
	}
	switch r.IntN(40) {
	case 0:
		if vacuum {
			return "VACUUM"
		}
	case 1:
		return fmt.Sprintf("ALTER TABLE orders ADD COLUMN c%d DEFAULT 'new'", r.Int32())
	case 2:
		return "ALTER TABLE loose RENAME TO other; ALTER TABLE other RENAME TO loose; DROP TABLE IF EXISTS extra; CREATE TABLE extra(x); INSERT INTO extra VALUES(1),(2)"
	}
	script := "BEGIN"
	for range 1 + r.IntN(5) {
		script += ";" + one()
	}
	return script + ";COMMIT"
}

// Tables is the SQL that creates the tables used by [RandomSQL].
const Tables = `CREATE TABLE orders(id INTEGER PRIMARY KEY, status, note); CREATE TABLE named(name TEXT PRIMARY KEY, v);
CREATE TABLE pairs(a INT, b TEXT, v, PRIMARY KEY(b,a)) WITHOUT ROWID; CREATE TABLE loose(v); CREATE INDEX i ON orders(status)`
