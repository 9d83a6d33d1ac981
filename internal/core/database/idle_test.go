package database

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// idleTerm is a running term in which no application has committed.
type idleTerm struct {
	*Session
	stop func()
}

// adoptedIdle returns the first primary of a database that has many more pages than a spot check reads.
func adoptedIdle(t *testing.T) (*testNode, idleTerm) {
	t.Helper()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, "CREATE TABLE cold(state, pad); WITH n(i) AS (SELECT 1 UNION SELECT i+1 FROM n WHERE i < 200) "+
		"INSERT INTO cold SELECT 'open', zeroblob(3000) FROM n")
	term := &Session{Epoch: 1, Valid: always, Sole: notSole}
	return s, idleTerm{term, s.leadAs(term)}
}

// seededIdle returns a node that has just copied such a database.
func seededIdle(t *testing.T) *testNode {
	t.Helper()
	primary, _ := adoptedIdle(t)
	s := newTestNode(t)
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("the follower streams", func() bool { return s.status().State == api.StateStreaming })
	})
	return s
}

// afterEachPromotion runs a test on a replica that has become primary by a switchover, and on another by a failover.
func afterEachPromotion(t *testing.T, test func(*testing.T, *testNode, idleTerm)) {
	t.Parallel()
	for name, planned := range map[string]bool{"switchover": true, "failover": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := seededIdle(t)
			s.wantSettled(true, false)
			term := &Session{Epoch: 2, Valid: always, Sole: notSole, AfterSwitchover: planned}
			term.queued.Store(dbfile.UnfenceSlots + 1) // Capture leaves the checkpoints to the test.
			test(t, s, idleTerm{term, s.leadAs(term)})
		})
	}
}

// abandon stops capture, but leaves the file open and writable, as when the term's end cannot block the writers in time.
// It returns an application whose connection keeps SQLite from removing the WAL.
func (s *testNode) abandon(term idleTerm) *dbtest.Application {
	app := dbtest.NewApplication(s.t, s.path)
	dbtest.WantOutput(s.t, app.Run("SELECT count(*) FROM t;"), "0")
	s.d.Disowned.Store(true)
	term.stop()
	s.d.Disowned.Store(false)
	return app
}

// checkpoint copies the whole WAL, as capture does in an idle database. An application's next commit restarts the WAL.
func (s *testNode) checkpoint() {
	s.t.Helper()
	s.until("the WAL is checkpointed", func() bool {
		_, err := s.d.File.Checkpoint(math.MaxUint32)
		h, ok := s.d.File.Index().Header()
		return err == nil && ok && s.d.File.Index().Backfill() == h.MaxFrame
	})
}

// wantSettled settles the file on a timeline that includes the whole log.
func (s *testNode) wantSettled(candidate, wantRepair bool) {
	s.t.Helper()
	line := timelineOf()
	if s.d.TXLog.Last("app").Epoch > 1 {
		line = timelineOf(s.d.TXLog.First("app"))
	}
	repair, err := s.settle(line, candidate)
	testenv.Must(s.t, err)
	if repair != wantRepair {
		s.t.Fatalf("the file needs a repair = %t, want %t", repair, wantRepair)
	}
}

// withoutScan fails the test if work reads the whole file.
func (s *testNode) withoutScan(work func()) {
	s.t.Helper()
	before := s.d.Counts.Scans.Value()
	work()
	if scans := s.d.Counts.Scans.Value() - before; scans != 0 {
		s.t.Errorf("the whole file was read %v times, want 0", scans)
	}
}

// demoteWithoutScan ends a term, and checks that the file becomes a replica without being read in full.
func demoteWithoutScan(_ *testing.T, s *testNode, term idleTerm) {
	s.checkpoint()
	s.withoutScan(func() {
		term.stop()
		s.wantSettled(false, false)
	})
	s.wantRecord("a copy")
	s.wantQuarantined("")
}

func TestFormerPrimaryDoesNotScanIdleDatabase(t *testing.T) { afterEachPromotion(t, demoteWithoutScan) }

func TestFirstPrimaryDoesNotScanIdleDatabase(t *testing.T) {
	t.Parallel()
	s, term := adoptedIdle(t)
	demoteWithoutScan(t, s, term)
}

func TestCapturedCommitSupersedesAnchor(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
		s.flush()
		demoteWithoutScan(t, s, term)
	})
}

func TestUncapturedCommitOfIdleDatabaseIsQuarantined(t *testing.T) {
	t.Parallel()
	for _, wal := range []string{"continued", "restarted", "truncated"} {
		t.Run(wal, func(t *testing.T) {
			afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
				app := s.abandon(term)
				if wal == "restarted" {
					s.checkpoint()
				}
				app.Insert(1)
				if wal == "truncated" {
					dbtest.WantOutput(t, app.Run("PRAGMA wal_checkpoint(TRUNCATE);"), "0|0|0")
				}
				// The WAL alone must reveal the commit, because a change time can be too coarse.
				_, err := s.d.File.Touched()
				testenv.Must(t, err)
				s.wantSettled(false, true)
				s.wantQuarantined("1")
				entry, _ := s.quarantineEntry()
				if want := wal == "continued"; entry.Exact != want {
					t.Errorf("the count of commits is exact = %t, want %t", entry.Exact, want)
				}
			})
		})
	}
}

// The other file differs in a single page, which a spot check does not read.
func TestOverwrittenIdleDatabaseIsQuarantined(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		s.abandon(term)
		other := filepath.Join(s.dir, "other.db")
		dbtest.Run(t, "cp", s.path, other)
		content, err := os.ReadFile(other)
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(other, bytes.Replace(content, []byte("open"), []byte("paid"), 1), 0o600))
		s.until("the file's change time advances", func() bool {
			dbtest.Run(t, "cp", other, s.path)
			touched, _ := s.d.File.StillTouched()
			return touched
		})
		s.wantSettled(false, true)
		_, saved := s.quarantineEntry()
		wantPaid(t, saved, 1)
	})
}

func TestReelectedPrimaryReplicatesUncapturedCommitsOfIdleDatabase(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		first, end := s.d.TXLog.First("app"), s.d.TXLog.Last("app")
		follower := newTestNode(t)
		follower.follow(s, 2, timelineOf(first), end)
		s.abandon(term).Insert(1, 2)
		s.withoutScan(func() {
			s.wantSettled(true, false)
			s.leadAs(&Session{Epoch: 3, Valid: always, Sole: notSole})
			s.until("capture resumes", func() bool { return s.d.AwaitCapture(t.Context()) != nil })
		})
		follower.follow(s, 3, timelineOf(first, end), s.flush())
		dbtest.WantRows(t, follower.path, "1 2")
		s.wantQuarantined("")
	})
}

// cancelSwitchover fences the database, and then makes it writable again, as if another database had failed. A slow
// switchover lasts until the fenced file's idle checkpoint has restarted the WAL.
func (s *testNode) cancelSwitchover(p *Phase, slow bool) {
	s.t.Helper()
	ctx := s.t.Context()
	testenv.Must(s.t, p.BeginSwitchover())
	testenv.Must(s.t, p.Drain(ctx, []*Database{s.d}))
	testenv.Must(s.t, p.BeginFence(ctx))
	testenv.Must(s.t, s.d.FenceHeld(ctx, p.locks[s.d]))
	s.until("capture stops at the fence", func() bool { return s.d.AwaitCapture(ctx) == nil })
	if slow {
		s.until("the WAL restarts", func() bool { return s.d.Replica().Stats().Frames == 0 })
	}
	testenv.Must(s.t, p.Undo(always))
	testenv.Must(s.t, p.Resume())
	s.until("capture resumes", func() bool { return s.d.AwaitCapture(ctx) != nil })
}

func TestCanceledSwitchoverDoesNotScanIdleDatabase(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		s.withoutScan(func() {
			s.cancelSwitchover(&term.Phase, false)
			s.cancelSwitchover(&term.Phase, true)
		})
		demoteWithoutScan(t, s, term)
	})
}

func TestUncapturedCommitAfterCanceledSwitchoverIsQuarantined(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		s.cancelSwitchover(&term.Phase, false)
		s.abandon(term).Insert(1)
		s.wantSettled(false, true)
		s.wantQuarantined("1")
	})
}

// The new term ends after the file is unfenced, but before capture has logged the earlier term's commit.
func TestUncapturedCommitIsQuarantinedAfterAFailedReelection(t *testing.T) {
	afterEachPromotion(t, func(t *testing.T, s *testNode, term idleTerm) {
		s.abandon(term).Insert(1)
		s.wantSettled(true, false)
		fenced := func() bool {
			mark, err := s.d.Replica().Mark()
			return err != nil || mark > 2
		}
		cancel, ended := s.begin(&Session{Epoch: 3, Valid: fenced, Sole: notSole})
		s.until("the file is unfenced", func() bool { return !fenced() })
		cancel()
		testenv.Must(t, ended())
		s.wantSettled(false, true)
		s.wantQuarantined("1")
	})
}
