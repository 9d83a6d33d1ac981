package database

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
	"golang.org/x/sys/unix"
)

func TestUndoAfterTheLeaseLeavesTheFence(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	var expired atomic.Bool
	term := &Session{Epoch: 1, Valid: func() bool { return !expired.Load() }, AfterSwitchover: true, Sole: func() bool { return false }}
	endTerm, ended := s.begin(term)
	t.Cleanup(func() {
		// A failed Undo ends the term. Capture may notice the remaining fence first, and then ends the term itself.
		endTerm()
		if err := ended(); err != nil && !errors.Is(err, capture.ErrFenced) {
			t.Error(err)
		}
	})
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	p := &term.Phase
	testenv.Must(t, errors.Join(p.BeginSwitchover(), p.Drain(t.Context(), []*Database{s.d}), p.BeginFence(t.Context())))
	testenv.Must(t, s.d.FenceHeld(t.Context(), p.locks[s.d])) // as if another database had failed
	expired.Store(true)
	err := p.Undo(term.Valid)
	if marked, _ := s.d.HasFenceMark(); !marked || !errors.Is(err, dbfile.ErrDeposed) {
		t.Errorf("fenced: %t, error: %v", marked, err)
	}
}

func TestLogIsNotTrimmedAfterAFailedFsync(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.leadAs(&Session{Epoch: 1, Valid: always, Sole: func() bool { return false }})
	before := s.d.TXLog.Last("app").TXID
	dbtest.NewApplication(t, s.path).Insert(1)
	s.reach(before + 1)
	null, err := os.Open(os.DevNull) // cannot be fsynced
	testenv.Must(t, err)
	defer null.Close()
	wal := int(s.d.File.Wal().Fd())
	saved, err := unix.Dup(wal)
	testenv.Must(t, errors.Join(err, unix.Dup3(int(null.Fd()), wal, unix.O_CLOEXEC)))
	at, err := s.d.SyncForTrim(t.Context())
	testenv.Must(t, errors.Join(unix.Dup3(saved, wal, unix.O_CLOEXEC), unix.Close(saved)))
	if err == nil || at == s.d.TXLog.Last("app") {
		t.Errorf("the log may be trimmed up to %s: %v", at, err)
	}
}
