package dbfile

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

type discardSink struct{}

func (discardSink) Ship(context.Context, *walstream.Txn) error { return nil }

// attachCapture gives the database a capture that reads the WAL only when it is flushed.
func (w *loggedWAL) attachCapture() *capture.Capture {
	c, err := capture.New(capture.Config{DB: w.File, Name: w.Name, Epoch: 1, Start: w.last.Post, WAL: w.last.WAL,
		Table: w.Table, Sink: discardSink{}, Logger: w.Logger})
	testenv.Must(w.t, err)
	_, err = c.Rebase(w.t.Context())
	testenv.Must(w.t, err)
	w.SetCapture(c)
	w.t.Cleanup(func() { testenv.Must(w.t, c.Close()) })
	return c
}

func TestFlushNeedsARunningCaptureOfTheFileAtThePath(t *testing.T) {
	w := newLoggedWAL(t)
	wantNotServed := func(when string) {
		if pos, err := w.Flush(t.Context()); !pos.IsZero() || !errors.Is(err, api.ErrNotServed) {
			t.Errorf("%s: got %s, %v", when, pos, err)
		}
	}
	wantNotServed("without a capture")
	c := w.attachCapture()
	before := c.Position()
	w.exec("INSERT INTO t VALUES(4)")
	if pos, err := w.Flush(t.Context()); pos.TXID != before.TXID+1 || err != nil {
		t.Errorf("after a commit at %s: got %s, %v", before, pos, err)
	}
	testenv.Must(t, os.Rename(w.Path, w.Path+".moved"))
	wantNotServed("after a rename")
	testenv.Must(t, errors.Join(os.Rename(w.Path+".moved", w.Path), c.Close()))
	wantNotServed("with a closed capture")
}

func TestFlushReportsCommitsThatItCannotRead(t *testing.T) {
	w := newLoggedWAL(t)
	w.attachCapture()
	w.exec("INSERT INTO t VALUES(4)")
	redirect(t, w.File.Wal(), os.DevNull)
	defer redirect(t, w.File.Wal(), w.Path+"-wal")
	if _, err := w.Flush(t.Context()); err == nil || w.Capture.flush(t.Context()) == nil {
		t.Errorf("a flush succeeded; Flush returned %v", err)
	}
}

func TestPrimaryTrimsItsLogOnlyAfterAnFsync(t *testing.T) {
	w := newLoggedWAL(t)
	w.attachCapture()
	if at, err := w.SyncForTrim(t.Context()); at != w.last.Post || err != nil {
		t.Errorf("got %s, %v, want %s", at, err, w.last.Post)
	}
	redirect(t, w.File.Wal(), os.DevNull)
	defer redirect(t, w.File.Wal(), w.Path+"-wal")
	if at, err := w.SyncForTrim(t.Context()); !at.IsZero() || err == nil {
		t.Errorf("a failed fsync is ignored: %s, %v", at, err)
	}
}

func TestAwaitSucceedsOnlyAtItsGoal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newLoggedWAL(t)
		ctx, cancel := context.WithCancel(t.Context())
		whileBlocked(func() {
			if err := w.Await(ctx, w.Name, dbtest.At(1, 4)); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
		}, cancel)
		testenv.Must(t, w.Await(ctx, w.Name, w.last.Post))
	})
}

func TestReplicaIsDurableAfterSyncForTrim(t *testing.T) {
	w := newLoggedWAL(t)
	testenv.Must(t, w.fenceOpenFile(t.Context()))
	w.replica.Settle(w.last.Post)
	if at, err := w.SyncForTrim(t.Context()); at != w.last.Post || err != nil {
		t.Errorf("got %s, %v, want %s", at, err, w.last.Post)
	}
}

func TestOpenIfExistsToleratesOnlyARefusedFile(t *testing.T) {
	d := openEmptyTable(t)
	testenv.Must(t, errors.Join(d.Close(t.Context()), os.WriteFile(d.Path, []byte("not a database"), 0o600)))
	testenv.Must(t, d.OpenIfExists(t.Context()))
	d.Dir = d.Path
	if d.OpenIfExists(t.Context()) == nil {
		t.Error("a state directory that cannot be created is not reported")
	}
}
