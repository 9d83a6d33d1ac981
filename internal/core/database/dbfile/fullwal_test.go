package dbfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// fullWAL is a loggedWAL in a large file, with a capture whose sink fails with err.
type fullWAL struct {
	*loggedWAL
	c   *capture.Capture
	err error
}

func (w *fullWAL) Ship(context.Context, *walstream.Txn) error { return w.err }
func (w *fullWAL) NeedsPreviousPages() bool                   { return false }
func (w *fullWAL) Busy() bool                                 { return false }

// newFullWAL returns a fullWAL whose frame 4 has the given unlogged commit.
func newFullWAL(t *testing.T, sql string) *fullWAL {
	w := &fullWAL{loggedWAL: newLoggedWAL(t), err: syscall.ENOSPC}
	w.resume()
	w.exec(sql)
	testenv.Must(t, w.File.Wal().Truncate(reclaimMargin))
	return w
}

func (w *fullWAL) resume() {
	c, err := w.Resume(w.t.Context(), CaptureOptions{Epoch: 1, Sink: w, Sole: true}, w.last)
	testenv.Must(w.t, err)
	w.t.Cleanup(func() { testenv.Must(w.t, c.Close()) })
	w.c = c
}

func (w *fullWAL) prepare() (*Reclaim, error) {
	r, err := w.SoleWAL.PlanReclaim(w.t.Context(), w.err)
	if err != nil {
		return nil, err
	}
	return r, r.Prepare(w.t.Context(), w.c)
}

// endCapture returns a Reclaim that is ready for Truncate.
func (w *fullWAL) endCapture() *Reclaim {
	r, err := w.prepare()
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.c.Close())
	return r
}

func (w *fullWAL) startRead() { dbtest.NewApplication(w.t, w.Path).Run("BEGIN; SELECT * FROM t;") }

func (w *fullWAL) damageFrame(frame uint32) {
	w.damage(w.File.Wal(), sqlitefile.FrameOffset(frame, 4096)+1000)
}

func TestReclaimNeedsRoomForTheCheckpointAndTheLog(t *testing.T) {
	const mb = 1 << 20
	for s, want := range map[walSpace]bool{
		{wal: 50 * mb, unlogged: 49 * mb}:                       true,
		{wal: 50 * mb, unlogged: 49*mb + 1}:                     false,
		{wal: 50 * mb, free: 4096, growth: 4096}:                true,
		{wal: 50 * mb, free: 4096, growth: 8192}:                false,
		{wal: 50 * mb, free: mb, growth: mb, unlogged: 50 * mb}: false,
		{wal: mb - 1, free: 50 * mb}:                            false,
	} {
		if err := s.check(); (err == nil) != want {
			t.Errorf("%+v: error = %v, want a truncation = %t", s, err, want)
		}
	}
}

func TestCrashWhileReclaimingTheWALLosesNothing(t *testing.T) {
	w := newFullWAL(t, "INSERT INTO t VALUES(4)")
	synced := w.checkCrashes(func() { testenv.Must(t, w.endCapture().Truncate(t.Context())) }, "1 2 3 4")
	if synced.wal != "" {
		t.Error("a power failure can bring back the WAL")
	}
}

func TestCaptureContinuesIfAReclaimIsUnsafeOrUseless(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*fullWAL)
		want   error
	}{
		"old reader":             {func(w *fullWAL) { w.startRead(); w.exec("INSERT INTO u VALUES(5)") }, errWALPinned},
		"reader at the end":      {(*fullWAL).startRead, errWALPinned},
		"damaged logged frame":   {func(w *fullWAL) { w.damageFrame(3) }, errFilesSuspect},
		"damaged unlogged frame": {func(w *fullWAL) { w.damageFrame(4) }, errFilesSuspect},
		"commit on damage":       {func(w *fullWAL) { w.damage(w.File.Main(), 2*4096+1000) }, errFilesSuspect},
		"tolerated damage": {func(w *fullWAL) {
			w.damage(w.File.Main(), 1000)
			testenv.Must(w.t, w.c.Ignore(w.t.Context(), []uint32{1}))
		}, errFilesSuspect},
		"removed WAL":      {func(w *fullWAL) { testenv.Must(w.t, w.File.RemoveOwnWAL()) }, errFilesSuspect},
		"log has room now": {func(w *fullWAL) { w.err = nil }, ErrNothingToReclaim},
		"log on another volume": {func(w *fullWAL) {
			w.err = &fs.PathError{Path: filepath.Join(testenv.Tmpfs(w.t, w.t.TempDir(), 8<<20), "segment"), Err: syscall.ENOSPC}
		}, ErrNothingToReclaim},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFullWAL(t, "INSERT INTO u VALUES(4)")
			c.happen(w)
			before := w.image()
			if _, err := w.prepare(); !errors.Is(err, c.want) {
				t.Errorf("error = %v, want %v", err, c.want)
			}
			if c.want != errWALPinned && w.image() != before {
				t.Error("the files have changed")
			}
		})
	}
}

func TestWALStaysIfTheFilesChangeAfterCaptureHasEnded(t *testing.T) {
	const insert = "INSERT INTO t VALUES(5)"
	for name, happen := range map[string]func(*fullWAL){
		"overwritten file": func(w *fullWAL) { w.damage(w.File.Main(), 10*4096) },
		"renamed file":     func(w *fullWAL) { testenv.Must(w.t, os.Rename(w.Path, w.Path+".old")) },
		"damaged commit":   func(w *fullWAL) { w.exec(insert); w.damageFrame(1) },
		"reader":           func(w *fullWAL) { w.startRead(); w.exec(insert) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newFullWAL(t, "INSERT INTO t VALUES(4)")
			r := w.endCapture()
			happen(w)
			before := w.image()
			if err := r.Truncate(t.Context()); err == nil || w.image() != before {
				t.Errorf("error = %v, and the files are unchanged = %t", err, w.image() == before)
			}
		})
	}
}

func TestScanAfterAReclaimReportsNoLoss(t *testing.T) {
	for name, happen := range map[string]func(*fullWAL){
		"recreated file":         func(w *fullWAL) { w.recreated = true },
		"frame without checksum": func(w *fullWAL) { dbtest.Unseal(w.t, w.Path, 4) },
		"commit restores earlier content": func(w *fullWAL) {
			page := make([]byte, 4096)
			_, err := w.File.Wal().ReadAt(page, sqlitefile.FrameOffset(2, 4096)+sqlitefile.FrameHeaderSize)
			testenv.Must(w.t, err)
			writer := sqlitefile.NewWriter(w.File.Files())
			testenv.Must(w.t, writer.Acquire(w.t.Context()))
			testenv.Must(w.t, writer.Page(2, page))
			_, err = writer.Commit(w.last.PageCount, true)
			testenv.Must(w.t, errors.Join(err, writer.Release()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFullWAL(t, "INSERT INTO t VALUES(4)")
			happen(w)
			testenv.Must(t, w.endCapture().Truncate(t.Context()))
			w.err = nil
			w.resume()
			if got, want := w.c.Position().TXID, w.last.Post.TXID+1; got != want {
				t.Errorf("capture is at %d, want %d", got, want)
			}
			dbtest.WantOutput(t, w.Warning.read().Text, "")
		})
	}
}
