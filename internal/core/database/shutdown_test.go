package database

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

// cleanlyStopped returns a node that was primary and shut down cleanly, as the last node of its cluster. Its
// database has rows 1 to 3 and a few hundred pages. The result named early is the path of a copy of the file
// from before row 3.
func cleanlyStopped(t *testing.T) (s *testNode, last walstream.Position, early string) {
	t.Helper()
	s = newTestNode(t)
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, "CREATE TABLE u(a); INSERT INTO u SELECT zeroblob(3000) FROM generate_series(1,300)")
	early = filepath.Join(t.TempDir(), "early.db")
	for epoch, rows := range [][]int{{1, 2}, {3}} {
		term := &Session{Epoch: walstream.Epoch(epoch + 1), Valid: func() bool { return true }, AfterSwitchover: true}
		stop := s.leadAs(term)
		app := dbtest.NewApplication(t, s.path)
		for _, row := range rows {
			before := s.d.TXLog.Last("app").TXID
			app.Insert(row)
			last = s.reach(before + 1)
		}
		h := &term.Phase
		h.Depart()
		testenv.Must(t, h.Hold())
		testenv.Must(t, h.Drain(t.Context(), []*Database{s.d}))
		testenv.Must(t, h.Close(t.Context()))
		testenv.Must(t, h.Fence(t.Context(), false))
		stop()
		s.close()
		app.Quit()
		// The last connection removes the checkpointed WAL, unless a child process that another test is starting still
		// holds the node's inherited locks.
		testenv.Must(t, os.RemoveAll(s.path+"-wal"))
		testenv.Must(t, os.RemoveAll(s.path+"-shm"))
		if epoch == 0 {
			dbtest.Run(t, "cp", s.path, early)
			s.open()
		}
	}
	return s, last, early
}

// If a file is copied over the database after a clean shutdown, the node must not accept its content as new
// writes. The shutdown left the database read-only, so no application can have written to it.
func TestWrittenOverAfterAnOrderlyStop(t *testing.T) {
	t.Parallel()
	for name, put := range map[string]func(t *testing.T, s *testNode, early string){
		"another database": func(t *testing.T, s *testNode, _ string) {
			other := filepath.Join(t.TempDir(), "other.db")
			dbtest.CreateTable(t, other)
			for range 20 {
				dbtest.SQLite(t, other, "CREATE TABLE v(a); DROP TABLE v; VACUUM; INSERT INTO t VALUES(77)")
			}
			dbtest.Run(t, "cp", other, s.path)
		},
		"an older copy": func(t *testing.T, s *testNode, early string) { dbtest.Run(t, "cp", early, s.path) },
		"an older copy with its times": func(t *testing.T, s *testNode, early string) {
			dbtest.Run(t, "touch", "-d", "yesterday", early)
			dbtest.Run(t, "cp", "-p", early, s.path)
		},
		"an older copy that went on": func(t *testing.T, s *testNode, early string) {
			testenv.Must(t, apply.Release(t.Context(), early))
			dbtest.SQLite(t, early, "INSERT INTO t VALUES(78); CREATE TABLE v(a); DROP TABLE v; VACUUM; UPDATE u SET a=1")
			dbtest.Run(t, "cp", early, s.path)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, last, early := cleanlyStopped(t)
			put(t, s, early)
			want := dbtest.Rows(t, s.path)
			s.open()
			repair, err := s.settle(timelineOf(s.at(last.TXID), s.at(last.TXID)), true)
			testenv.Must(t, err)
			if !repair {
				dbtest.WantRows(t, s.path, "1 2 3")
			}
			if got := s.d.TXLog.Last("app"); got != last {
				t.Errorf("the log stands at %s, not at %s", got, last)
			}
			// The node must save the file that overwrote the database in its quarantine directory. It need not
			// save an older copy of the same database, because that holds no new data. The older copy is the
			// one with rows "1 2".
			if want != "1 2" {
				if _, copied := s.quarantineEntry(); dbtest.Rows(t, copied) != want {
					t.Errorf("it has kept %q, not %q", dbtest.Rows(t, copied), want)
				}
			}
		})
	}
}

// An operator can make a stopped node's database writable with "lsnode release". If the node later becomes
// primary again, it must keep and replicate the changes made in the meantime.
func TestReleasedAfterAnOrderlyStop(t *testing.T) {
	t.Parallel()
	for _, do := range []string{"INSERT INTO t VALUES(4)", "INSERT INTO t VALUES(4); DROP TABLE u; VACUUM"} {
		s, last, _ := cleanlyStopped(t)
		testenv.Must(t, release.Release(t.Context(), s.path))
		dbtest.SQLite(t, s.path, do)
		s.open()
		repair, err := s.settle(timelineOf(s.at(last.TXID)), true)
		if err != nil || repair {
			t.Fatalf("repair %t, %v", repair, err)
		}
		stop := s.lead(3)
		s.reach(last.TXID + 1)
		stop()
		dbtest.WantRows(t, s.path, "1 2 3 4")
		if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
			t.Errorf("kept %+v, %v", entries, err)
		}
	}
}

// A file that was only read while lsnode was stopped needs neither repair nor quarantine.
func TestReadAfterAnOrderlyStop(t *testing.T) {
	t.Parallel()
	s, last, _ := cleanlyStopped(t)
	s.open()
	testenv.Must(t, s.d.Open(t.Context(), false))
	if doubt := s.d.Replica().Doubt(); doubt != apply.DoubtNothing {
		t.Errorf("after an orderly end it is in doubt: %d", doubt)
	}
	s.close()
	dbtest.WantRows(t, s.path, "1 2 3")
	s.open()
	repair, err := s.settle(timelineOf(s.at(last.TXID)), true)
	if err != nil || repair {
		t.Errorf("repair %t, %v", repair, err)
	}
	s.wantRecord("a copy")
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		t.Errorf("kept %+v, %v", entries, err)
	}
}

// If an older copy is written over a stopped follower's file, the node detects that at startup and brings the
// file up to date. This works even if only one page in hundreds differs.
func TestFollowersFileWrittenOverWhileStopped(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Run("CREATE TABLE u(a); INSERT INTO u SELECT zeroblob(3000) FROM generate_series(1,300);")
	s.follow(primary, 1, timelineOf(), primary.reach(6))
	s.close()
	early := filepath.Join(t.TempDir(), "early.db")
	dbtest.WantRows(t, s.path, "1 2 3") // WantRows runs sqlite3, which checkpoints the WAL into the file on exit.
	dbtest.Run(t, "cp", s.path, early)
	s.open()
	app.Insert(4)
	last := primary.reach(7)
	s.follow(primary, 1, timelineOf(), last)
	s.close()
	dbtest.WantRows(t, s.path, "1 2 3 4")
	dbtest.Run(t, "cp", early, s.path)
	s.open()
	repair, err := s.settle(timelineOf(), true)
	if err != nil || repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// If the term ends during a shutdown, the database is fenced without a gap in which a writer could commit.
func TestEndOfTermTakesOverLockOfShutdown(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true, Sole: func() bool { return false }}
	stop, h := s.leadAs(term), &term.Phase
	testenv.Must(t, h.Hold())
	for range 2 {
		testenv.Must(t, h.Drain(t.Context(), []*Database{s.d}))
	}
	stop()
	testenv.Must(t, h.ReleaseLocks())
	if marked, err := s.d.HasFenceMark(); !marked || err != nil {
		t.Errorf("fenced: %v, %v", marked, err)
	}
}

// A database that is opened after a shutdown has taken its locks is left to the end of the term.
func TestEndOfTermFencesDatabaseThatShutdownMissed(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true, Sole: func() bool { return false }}
	stop := s.leadAs(term)
	term.Phase.now.Store(int32(closed))
	stop()
	if marked, err := s.d.HasFenceMark(); !marked || err != nil {
		t.Errorf("fenced: %v, %v", marked, err)
	}
}
