package apply

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// openWritable returns an unfenced replica with a commit in its WAL. Its files are called db, sums, state and log.
func openWritable(t *testing.T, dir string) *Replica {
	db, err := sqlitedb.Open(t.Context(), createWritable(t, dir), sqlitedb.Options{})
	testenv.Must(t, err)
	testenv.Must(t, execute(t, db, "PRAGMA synchronous=OFF; CREATE TABLE t(a)"))
	table, err := pagesum.Open(filepath.Join(dir, "sums"), db.PageSize())
	testenv.Must(t, err)
	log, err := os.Create(filepath.Join(dir, "log"))
	testenv.Must(t, errors.Join(err, log.Truncate(1)))
	r, err := Open(Config{DB: db, Table: table, StatePath: filepath.Join(dir, "state"),
		SyncLog: func(context.Context) error { return log.Sync() }})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = errors.Join(r.releaseLocked(), db.Close(), table.Close(), log.Close()) })
	return r
}

// emptyDatabase returns the only page of a writable database in WAL mode.
func emptyDatabase() []byte {
	page := slices.Clone(sqlitefile.ReadonlyPage())
	page[18], page[19] = sqlitefile.MarkWAL, sqlitefile.MarkWAL // the write and read versions
	return page
}

func createWritable(t *testing.T, dir string) string {
	path := filepath.Join(dir, "db")
	testenv.Must(t, os.WriteFile(path, emptyDatabase(), 0o600))
	return path
}

func execute(t *testing.T, db *sqlitedb.DB, sql string) error {
	conn, err := db.Conn(t.Context())
	if err != nil {
		return err
	}
	return errors.Join(conn.Exec(sql), conn.Close())
}

// openSettled returns a fenced replica whose position is known, but not recorded.
func openSettled(t *testing.T, dir string) *Replica {
	r := openWritable(t, dir)
	testenv.Must(t, r.Fence(t.Context()))
	r.Settle(walstream.Position{Epoch: 1, TXID: 1, Checksum: r.c.Table.Checksum()})
	return r
}

// openStopped returns an unfenced replica whose record shows a clean shutdown.
func openStopped(t *testing.T, dir string) *Replica {
	r := openSettled(t, dir)
	testenv.Must(t, r.Close(t.Context()))
	return reopened(t, r)
}

// reopened returns the replica as the next process would find it.
func reopened(t *testing.T, r *Replica) *Replica {
	testenv.Must(t, r.releaseLocked())
	next, err := Open(r.c)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = next.releaseLocked() })
	return next
}

func unfence(r *Replica, ctx context.Context) error {
	_, err := r.Unfence(ctx)
	return err
}

func TestReplicaFsyncs(t *testing.T) {
	checkpoint := func(r *Replica, ctx context.Context) error { _, err := r.checkpoint(ctx, true); return err }
	restart := func(r *Replica, ctx context.Context) error { _, err := r.restart(ctx, true); return err }
	recordOpen := func(r *Replica, _ context.Context) error { return RecordOpen(r.c.StatePath, r.c.DB.Path()) }
	fenceTwice := func(r *Replica, ctx context.Context) error { return errors.Join(r.Fence(ctx), r.Fence(ctx)) }
	lockLost := func(t *testing.T, dir string) *Replica {
		r := openSettled(t, dir)
		testenv.Must(t, r.releaseLocked())
		return r
	}
	markLost := func(t *testing.T, dir string) *Replica {
		r := openSettled(t, dir)
		testenv.Must(t, r.markLocked(sqlitefile.MarkWAL))
		return r
	}
	for name, c := range map[string]struct {
		open func(*testing.T, string) *Replica
		do   func(*Replica, context.Context) error
		want string
	}{
		"fence":                   {openWritable, fenceTwice, "db-wal"},
		"fence after a stop":      {openStopped, fenceTwice, "state, db-wal (empty)"},
		"fence after a lost lock": {lockLost, fenceTwice, "db-wal"},
		"fence after a lost mark": {markLost, fenceTwice, "db-wal"},
		"unfence":                 {openSettled, unfence, "state"},
		"forget":                  {openSettled, (*Replica).Forget, "db, state"},
		"record as open":          {openSettled, recordOpen, "state"},
		"sync":                    {openSettled, (*Replica).Sync, "log, db-wal, db, log, sums, state"},
		"checkpoint":              {openSettled, checkpoint, "log, db-wal, db, db, log, db-wal, log, sums, state"},
		"restart the WAL":         {openSettled, restart, "log, db-wal, db, db"},
		"empty the WAL":           {openSettled, (*Replica).emptyWAL, "log, db-wal, db, db"},
		"lend the write lock":     {openSettled, (*Replica).lendWriteLock, "log, db-wal, db, db"},
	} {
		t.Run(name, func(t *testing.T) {
			durabletest.CheckFsyncs(t, func(dir string) func() error {
				r := c.open(t, dir)
				return func() error { return c.do(r, t.Context()) }
			}, strings.Split(c.want, ", ")...)
		})
	}
}

func TestCreateFsyncs(t *testing.T) {
	page := emptyDatabase()
	h := walstream.Header{PageSize: uint32(len(page)), PageCount: 1,
		Post: walstream.Position{Epoch: 1, TXID: 1, Checksum: walstream.ChecksumFlag.XOR(pagesum.Page(1, page))}}
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		return func() error {
			return Create(t.Context(), filepath.Join(dir, "db"), &h, func(yield func(walstream.Page, error) bool) {
				yield(walstream.Page{No: 1, Data: page}, nil)
			}, CreateOptions{StatePath: filepath.Join(dir, "state")})
		}
	}, ".lsnode-new-db-#", ". [.lsnode-new-db-# state]", "state", ". [db state]")
}

func TestEmergencyFenceFsyncsOrKeepsTheLock(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		e := NewEmergencyFence(createWritable(t, dir))
		testenv.Must(t, e.Hold(t.Context()))
		shm, err := os.Open(e.path + "-shm")
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, errors.Join(e.Close(), shm.Close())) })
		return func() error {
			err := e.Fence(t.Context())
			released := e.Release()
			_, held, _ := sqlitefile.Holder(shm, sqlitefile.LockWrite)
			if released != nil || held != (err != nil) {
				t.Errorf("Fence returned %v, and Release %v; the lock is held: %t", err, released, held)
			}
			return err
		}
	}, "db-wal")
}

func TestReleaseFsyncs(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		path := createWritable(t, dir)
		return func() error { return Release(t.Context(), path) }
	}, "db-wal (empty)")
}
