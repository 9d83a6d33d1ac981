package capture_test

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// newSteppedFixture returns a fixture whose Capture has shipped a commit from the WAL. Run is not running, so the test
// decides when the WAL is read.
func newSteppedFixture(t *testing.T) *fixture {
	w := newFixture(t, newDatabase(t))
	w.newCapture(nil)
	t.Cleanup(func() { testenv.Must(w.t, w.c.Close()) })
	_, err := w.c.Rebase(t.Context())
	testenv.Must(w.t, err)
	w.commit()
	w.flush()
	return w
}

func (w *fixture) commit() { shell(w.t, w.path, "insert into t(v) values('more')") }

func (w *fixture) flush() {
	w.t.Helper()
	_, err := w.c.Flush(w.t.Context())
	testenv.Must(w.t, err)
}

// commitDuringNextShip makes one commit, and another while the Sink receives the first.
func (w *fixture) commitDuringNextShip() (second walstream.TXID) {
	w.commit()
	w.oracle.fail = func(*walstream.Txn) error {
		w.oracle.fail = nil
		w.commit()
		return nil
	}
	return w.c.Position().TXID + 2
}

func TestResumeNeedsLastCapturedFrameInSameFile(t *testing.T) {
	for name, change := range map[string]func(*walstream.WALPosition){
		"frame overwritten after a power failure": func(p *walstream.WALPosition) { p.FrameCk[0]++ },
		"frame lost in a power failure":           func(p *walstream.WALPosition) { p.Frame += 100 },
		"WAL restarted":                           func(p *walstream.WALPosition) { p.Salt[0]++ },
		"copy of the file and its WAL":            func(p *walstream.WALPosition) { p.Inode++ },
	} {
		w := newSteppedFixture(t)
		testenv.Must(w.t, w.c.Close())
		w.commit()
		w.newCapture(func(c *capture.Config) { change(&c.WAL) })
		if err := w.c.Resume(t.Context()); !errors.Is(err, capture.ErrDiscontinuous) {
			t.Errorf("%s: got %v, want ErrDiscontinuous", name, err)
		}
	}
}

func TestDrainShipsCommitThatPrecedesWriteLock(t *testing.T) {
	w := newSteppedFixture(t)
	want := w.commitDuringNextShip()
	lock, err := w.c.Drain(t.Context())
	testenv.Must(w.t, err)
	if got := w.c.Position().TXID; got != want {
		t.Errorf("drained up to transaction %d, want %d", got, want)
	}
	testenv.Must(w.t, lock.Release())
}

func TestSnapshotHasPositionOfItsContent(t *testing.T) {
	w := newSteppedFixture(t)
	want := w.commitDuringNextShip()
	s, pos, _, err := w.c.Snapshot(t.Context())
	testenv.Must(w.t, err)
	if pos.TXID != want {
		t.Errorf("the snapshot claims transaction %d, but holds %d", pos.TXID, want)
	}
	testenv.Must(w.t, s.Close())
}

// Read lock 0 would let the WAL restart over the commit, once a checkpoint has copied it.
func TestUncapturedCommitKeepsWALFromRestarting(t *testing.T) {
	w := newSteppedFixture(t)
	shell(t, w.path, "pragma wal_checkpoint(passive)")
	stale, err := w.db.Header(t.Context())
	testenv.Must(w.t, err)
	w.commit()
	if again, err := capture.SwitchReadLock(w.c, stale); !again || err != nil {
		t.Errorf("switched to read lock 0, or: %v", err)
	}
}

// Releasing the read lock stands for a process that ignores SQLite's locks.
func TestWALRestartDespiteReadLockIsDiscontinuity(t *testing.T) {
	w := newSteppedFixture(t)
	testenv.Must(w.t, sqlitefile.Unlock(w.db.Shm(), sqlitefile.LockRead(0), sqlitefile.ReadLocks))
	shell(t, w.path, "insert into log values(1)", "pragma wal_checkpoint(restart)", "insert into log values(2)")
	h, err := w.db.Header(t.Context())
	testenv.Must(w.t, err)
	if _, err := capture.Read(w.c, h); !errors.Is(err, capture.ErrDiscontinuous) {
		t.Errorf("got %v, want ErrDiscontinuous", err)
	}
}

// The table can be ahead of the log after a power failure, and would then hide the commit that the log has lost.
func TestTableAheadOfLogIsNotTrusted(t *testing.T) {
	w := newSteppedFixture(t)
	pos, place, pages := w.oracle.pos, w.oracle.place, append([]byte(nil), w.oracle.pages...)
	shell(t, w.path, "insert into log values(1)")
	w.flush()
	want := w.c.Position().Checksum
	testenv.Must(w.t, w.c.Close())
	w.oracle.pos, w.oracle.pages = pos, pages
	w.newCapture(nil)
	testenv.Must(w.t, w.c.Resume(t.Context()))
	if got, err := w.c.Flush(t.Context()); !errors.Is(err, capture.ErrDiscontinuous) {
		t.Errorf("Flush returned %s, %v; want ErrDiscontinuous", got, err)
	}
	testenv.Must(w.t, w.c.Close())
	w.oracle.place = place
	w.newCapture(nil)
	_, err := w.c.Rebase(t.Context())
	if testenv.Must(w.t, err); w.oracle.checksum() != want {
		t.Error("Rebase has not shipped the commit")
	}
}

func TestScanNoticesMissingPages(t *testing.T) {
	w := newSteppedFixture(t)
	s, _, table, err := w.c.Snapshot(t.Context())
	testenv.Must(w.t, err)
	defer func() { testenv.Must(w.t, s.Close()) }()
	longer := table.Begin(table.PageCount()+1, nil)
	longer.Set(table.PageCount()+1, walstream.ChecksumFlag|1)
	longer.Commit(walstream.Position{Checksum: longer.Checksum()})
	if d, err := capture.Scan(t.Context(), s, table); err != nil || d.Empty() {
		t.Errorf("a database that has shrunk shows no difference, or: %v", err)
	}
}
