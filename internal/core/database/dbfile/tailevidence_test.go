package dbfile

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// loggedWAL is a database whose WAL has the rows 1 to 3 of table t in one logged frame each. Table u is on page 3.
type loggedWAL struct {
	*Database
	t    *testing.T
	last walstream.Header
}

func newLoggedWAL(t *testing.T) *loggedWAL {
	w := &loggedWAL{Database: openEmptyTable(t), t: t}
	w.exec("CREATE TABLE u(a); PRAGMA wal_checkpoint(TRUNCATE)")
	for _, row := range []string{"1", "2", "3"} {
		w.exec("INSERT INTO t VALUES(" + row + ")")
		s, err := w.File.Snapshot(t.Context(), true)
		testenv.Must(t, err)
		found, err := capture.Scan(t.Context(), s, w.Table)
		testenv.Must(t, err)
		h, update, pre := s.Header(), found.Update(), w.last.Post
		w.last = walstream.Header{Database: w.Name, Kind: walstream.KindPages, PageSize: h.PageSize, PageCount: h.PageCount,
			Pre: pre, Post: walstream.Position{Epoch: 1, TXID: pre.TXID + 1, Checksum: update.Checksum()},
			WAL: w.File.WALPosition(h.Salt, h.MaxFrame, h.Cksum)}
		update.Commit(w.last.Post)
		testenv.Must(t, errors.Join(w.TXLog.Append(&walstream.Txn{Header: w.last, Pages: s.Pages(2)}, nil), s.Close()))
	}
	return w
}

func (w *loggedWAL) exec(sql string) {
	conn, err := w.File.Conn(w.t.Context())
	testenv.Must(w.t, err)
	testenv.Must(w.t, errors.Join(conn.Exec("PRAGMA synchronous=OFF; "+sql), conn.Close()))
}

func (w *loggedWAL) damage(f *os.File, offset int64) {
	_, err := f.WriteAt([]byte("damaged!"), offset)
	testenv.Must(w.t, err)
}

// crash removes the checksums of the given frames, and lets SQLite recover the WAL.
func (w *loggedWAL) crash(unsealed ...uint32) {
	for _, frame := range unsealed {
		dbtest.Unseal(w.t, w.Path, frame)
	}
	w.damage(w.File.Shm(), 8)
	testenv.Must(w.t, w.File.Recover(w.t.Context()))
}

func TestLostTailIsRestoredOnlyIfTheLogProvesIt(t *testing.T) {
	const salt, checksum, content = 8, 16, 1000 // offsets in a frame
	const twoFrames = "BEGIN; INSERT INTO t VALUES(4); INSERT INTO u VALUES(4); COMMIT;"
	frame := func(no uint32) int64 { return sqlitefile.FrameOffset(no, 4096) }
	for name, c := range map[string]struct {
		happen func(*loggedWAL)
		rows   string
		lost   bool
	}{
		"nothing dropped":        {func(w *loggedWAL) { w.crash() }, "1 2 3", false},
		"all frames dropped":     {func(w *loggedWAL) { w.crash(1, 3) }, "1 2 3", false},
		"unlogged, checkpointed": {func(w *loggedWAL) { w.exec(twoFrames + "PRAGMA wal_checkpoint"); w.crash(2) }, "1 2 3 4", false},
		"unlogged, torn":         {func(w *loggedWAL) { w.exec(twoFrames); w.damage(w.File.Wal(), frame(5)+content); w.crash(2) }, "1 2 3", false},
		"another WAL":            {func(w *loggedWAL) { w.crash(2); w.last.WAL.Salt[0]++ }, "1", false},
		"frame of another WAL":   {func(w *loggedWAL) { w.crash(2); w.damage(w.File.Wal(), frame(3)+salt) }, "1", true},
		"wrong checksum":         {func(w *loggedWAL) { w.damage(w.File.Wal(), frame(2)+checksum); w.crash() }, "1", true},
		"damaged frame":          {func(w *loggedWAL) { w.crash(2); w.damage(w.File.Wal(), frame(3)+content) }, "1", true},
		"changed main file":      {func(w *loggedWAL) { w.crash(2); w.damage(w.File.Main(), 2*4096+content) }, "1", true},
		"outdated table":         {func(w *loggedWAL) { w.crash(2); w.last.Post.Checksum++ }, "1", true},
		"written outside SQLite": {func(w *loggedWAL) { w.crash(2); testenv.Must(w.t, w.replica.NoteOdd()) }, "1", true},
		"inserted since":         {func(w *loggedWAL) { w.crash(2, 3); w.exec("INSERT INTO t VALUES(9)") }, "1 9", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newLoggedWAL(t)
			c.happen(w)
			w.unsealed.set(true)
			restored := c.rows != "1" && !c.lost && name != "nothing dropped"
			if lost, err := w.restoreLostTail(t.Context(), w.last); lost != c.lost || err != nil || w.unsealed.isSet() == restored {
				t.Errorf("lost: %t, still noted: %t, error: %v", lost, w.unsealed.isSet(), err)
			}
			dbtest.WantRows(t, w.Path, c.rows)
		})
	}
}

func TestCommitDuringTheWaitForTheLockIsNotOverwrittenByTheLostTail(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newLoggedWAL(t)
		w.crash(2, 3)
		app := dbtest.NewApplication(t, w.Path)
		dbtest.WantOutput(t, app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(9);"), "")
		whileBlocked(func() {
			if lost, err := w.restoreLostTail(t.Context(), w.last); !lost || err != nil {
				t.Errorf("lost: %t, error: %v", lost, err)
			}
		}, func() { app.Run("COMMIT;") })
		dbtest.WantRows(t, w.Path, "1 9")
	})
}

func TestLoggedCommitIsRecognizedByItsPlaceAndPages(t *testing.T) {
	w := newLoggedWAL(t)
	for name, change := range map[string]func(*sqlitefile.IndexHeader){
		"resealed":      func(h *sqlitefile.IndexHeader) { h.Cksum[0]++ },
		"another frame": func(h *sqlitefile.IndexHeader) { h.MaxFrame++ },
		"another WAL":   func(h *sqlitefile.IndexHeader) { h.Salt[0]++ },
	} {
		h, _ := w.File.Index().Header()
		change(&h)
		if got := w.History.endsAtLoggedCommit(h, w.Table); got != (name == "resealed") {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestLostTailIsNotRestoredWithoutTheWriteLock(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newLoggedWAL(t)
		w.crash(2)
		dbtest.WantOutput(t, dbtest.NewApplication(t, w.Path).Run("BEGIN IMMEDIATE;"), "")
		ctx, cancel := context.WithCancel(t.Context())
		whileBlocked(func() {
			if lost, err := w.restoreLostTail(ctx, w.last); !lost || !errors.Is(err, context.Canceled) {
				t.Errorf("lost: %t, error: %v", lost, err)
			}
		}, cancel)
		dbtest.WantRows(t, w.Path, "1")
	})
}
