package database

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// deposed returns a node that was primary in epoch 1, and an application that still has its database open. The
// node has logged rows 1 to 3 as commits 2 to 4.
func deposed(t *testing.T) (*testNode, *dbtest.Application) {
	t.Helper()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	stop := s.lead(1)
	s.reach(1)
	app := dbtest.NewApplication(t, s.path)
	// Wait for each commit, because the primary may log commits that arrive together as one transaction.
	for row := range 3 {
		app.Insert(row + 1)
		s.reach(walstream.TXID(row + 2))
	}
	stop()
	s.wantRecord("open")
	return s, app
}

// counts holds the values of a database's metrics.
type counts struct{ quarantined, applied, steps, repairs, gaps, mismatches int }

// counted returns the metrics collected since the node was opened.
func (s *testNode) counted() counts {
	c := s.d.Counts
	return counts{
		quarantined: int(c.Quarantined.Value()), applied: int(c.AppliedCommits.Value()), steps: int(c.AppliedTxns.Value()),
		repairs: int(c.Repairs.Value()), gaps: int(c.Gaps.Value()), mismatches: int(c.Mismatches.Value()),
	}
}

// delays returns the number of samples in the ApplyDelay metric.
func (s *testNode) delays() int {
	n, _, _ := s.d.Counts.ApplyDelay.Values()
	return int(n)
}

// at returns the log position after the given commit.
func (s *testNode) at(txid walstream.TXID) walstream.Position {
	s.t.Helper()
	pos, ok := s.d.TXLog.At("app", txid)
	if !ok || pos.TXID != txid {
		s.t.Fatalf("the log has no position after commit %d", txid)
	}
	return pos
}

// A deposed primary must quarantine the commits that the new primary lacks, by saving them in a separate
// directory. Here one such commit is in lsnode's transaction log, and two are only in SQLite's WAL. The node
// must then truncate its transaction log.
func TestDeposedPrimaryKeepsItsTail(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	app.Insert(4, 5) // lsnode is stopped, so these commits are not logged
	s.open()
	repair, err := s.settle(timelineOf(s.at(3)), false)
	testenv.Must(t, err)
	if !repair {
		t.Error("a file with other commits than the cluster's needs no repair")
	}
	entry, copied := s.quarantineEntry()
	if entry.Logged != 1 || entry.Uncaptured != 2 || !entry.Exact || entry.Commits() != 3 || entry.Database != "app" || entry.Node != "n1" {
		t.Errorf("kept %+v", entry)
	}
	if entry.From != s.at(3).String() || !strings.HasPrefix(entry.To, "0000000000000001/0000000000000004/") {
		t.Errorf("from %s to %s", entry.From, entry.To)
	}
	dbtest.WantRows(t, copied, "1 2 3 4 5")
	if last := s.d.TXLog.Last("app"); last != s.at(3) {
		t.Errorf("the log stands at %s", last)
	}
	s.wantRecord("of no use")
	if c := s.counted(); c.quarantined != 3 {
		t.Errorf("counted %+v", c)
	}
	if out := app.Run("INSERT INTO t VALUES(6);"); !strings.Contains(out, "readonly") {
		t.Errorf("a write after it: %q", out)
	}
	// Running recovery again after a crash must not save the lost commits a second time.
	s.crash()
	repair, err = s.settle(timelineOf(s.at(3)), false)
	if err != nil || !repair {
		t.Errorf("settled again: repair %t, %v", repair, err)
	}
	s.quarantineEntry()
}

// A former primary saves the commits that a failover lost, and then removes them from its log. After a crash
// between those steps, it must finish the removal without saving them again.
func TestLogIsCutAfterACrash(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	app.Kill()
	testenv.Must(t, s.d.Fence(t.Context()))
	testenv.Must(t, s.d.Replica().Forget(t.Context()))
	s.crash()
	repair, err := s.settle(timelineOf(s.at(2)), false)
	if err != nil || !repair {
		t.Errorf("repair %t, %v", repair, err)
	}
	if last := s.d.TXLog.Last("app"); last.TXID != 2 {
		t.Errorf("the log stands at %s", last)
	}
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		t.Errorf("kept %+v, %v", entries, err)
	}
}

// A former primary must save its unreplicated commits for the operator, even if SQLite has since removed the
// WAL. It cannot count them without the WAL, so it must mark their number as inexact.
func TestUncountedTailIsKept(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	app.Insert(4, 5)
	app.Kill()
	dbtest.WantRows(t, s.path, "1 2 3 4 5") // WantRows runs sqlite3, which checkpoints and removes the WAL on exit.
	if _, err := os.Stat(s.path + "-wal"); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the WAL is still there: %v", err)
	}
	s.open()
	repair, err := s.settle(timelineOf(s.d.TXLog.Last("app")), false)
	if err != nil || !repair {
		t.Errorf("repair %t, %v", repair, err)
	}
	entry, copied := s.quarantineEntry()
	if entry.Logged != 0 || entry.Uncaptured < 1 || entry.Uncaptured > 2 || entry.Exact {
		t.Errorf("kept %+v", entry)
	}
	dbtest.WantRows(t, copied, "1 2 3 4 5")
}

// If a former primary has no commits that the cluster lacks, it becomes a follower without a repair and sets no
// data aside.
func TestNothingIsKeptWithoutNeed(t *testing.T) {
	t.Parallel()
	for what, gone := range map[string]bool{"with its WAL": false, "without": true} {
		t.Run(what, func(t *testing.T) {
			s, app := deposed(t)
			s.close()
			app.Kill()
			if gone {
				dbtest.WantRows(t, s.path, "1 2 3")
			}
			s.open()
			repair, err := s.settle(timelineOf(s.d.TXLog.Last("app")), false)
			if err != nil || repair {
				t.Errorf("repair %t, %v", repair, err)
			}
			if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
				t.Errorf("kept %+v, %v", entries, err)
			}
			s.wantRecord("a copy")
			if !s.d.Replica().Fenced() {
				t.Error("it is not fenced")
			}
			dbtest.WantRows(t, s.path, "1 2 3")
		})
	}
}

// An application may commit while lsnode is down on the primary. If the same node becomes primary again, it
// must keep and replicate those commits.
func TestCommitsStayForTheNextTerm(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	app.Insert(4, 5)
	s.open()
	start := s.d.TXLog.Last("app")
	repair, err := s.settle(timelineOf(start), true)
	if err != nil || repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	stop := s.lead(2)
	end := s.reach(6)
	stop()
	if end.Epoch != 2 || end.TXID != 6 {
		t.Errorf("the log stands at %s", end)
	}
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		t.Errorf("kept %+v, %v", entries, err)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
}

// followed returns a primary with rows 1 to 3, and a follower that has replicated them.
func followed(t *testing.T) (primary, follower *testNode, app *dbtest.Application, stop func()) {
	t.Helper()
	primary = newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	stop = primary.lead(1)
	primary.reach(1)
	app = dbtest.NewApplication(t, primary.path)
	app.Insert(1, 2, 3)
	follower = newTestNode(t)
	goal := primary.reach(4)
	follower.following(primary, 1, timelineOf(), func(*Follower) {
		follower.awaitVisible(goal)
		// An initial copy is visible before the follower has opened it.
		testenv.Eventually(t, "the follower streams", func() bool { return follower.status().State == api.StateStreaming })
	})
	return primary, follower, app, stop
}

// logWithoutApplying appends the primary's new transactions to the follower's log, as if the follower had
// crashed before applying them.
func (s *testNode) logWithoutApplying(primary *testNode) {
	s.t.Helper()
	for txn, err := range primary.d.TXLog.Since("app", s.d.TXLog.Last("app")) {
		testenv.Must(s.t, err)
		testenv.Must(s.t, s.d.TXLog.Append(txn, nil))
	}
	testenv.Must(s.t, s.d.TXLog.Sync(s.t.Context()))
}

// After a crash, a replica may lack several commits that are in the node's transaction log. It must apply them
// as one transaction, so that no reader sees an intermediate state.
func TestFileBehindItsLog(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Insert(4)
	primary.reach(5)
	app.Insert(5)
	primary.reach(6)
	app.Run("UPDATE t SET a = a + 10;")
	goal := primary.reach(7)
	s.logWithoutApplying(primary)
	s.crash()
	dbtest.WantRows(t, s.path, "1 2 3")
	repair, err := s.settle(timelineOf(), false)
	if err != nil || repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	if c := s.counted(); c.applied != 3 || c.steps != 1 {
		t.Errorf("counted %+v", c)
	}
	if visible, _ := s.d.Progress.Position(); visible != goal {
		t.Errorf("it shows %s, want %s", visible, goal)
	}
	dbtest.WantRows(t, s.path, "11 12 13 14 15")
}

// A follower quarantines logged commits that are not in the cluster's history, even if it never applied them to
// its file. It also does so if it has lost the state file that records the last applied commit.
func TestTailThatWasNotAppliedIsKept(t *testing.T) {
	t.Parallel()
	for _, unknown := range []bool{false, true} {
		primary, s, app, stop := followed(t)
		app.Insert(4)
		primary.reach(5)
		stop()
		s.logWithoutApplying(primary)
		s.crash()
		if unknown {
			s.close()
			testenv.Must(t, os.Remove(s.d.AppliedPath()))
			s.open()
		}
		repair, err := s.settle(timelineOf(s.at(4)), false)
		if err != nil || !repair {
			t.Fatalf("repair %t, %v", repair, err)
		}
		entry, copied := s.quarantineEntry()
		if entry.Logged != 1 || entry.Uncaptured != 0 || !entry.Exact {
			t.Errorf("kept %+v", entry)
		}
		dbtest.WantRows(t, copied, "1 2 3 4")
	}
}

// A follower that has lost its table of page checksums rebuilds the table and continues, without quarantining
// anything.
func TestTableIsLost(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.close()
	testenv.Must(t, os.Remove(filepath.Join(s.d.Dir, "pages")))
	s.open()
	app.Insert(4)
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	dbtest.WantRows(t, s.path, "1 2 3 4")
	if got, want := s.d.Table.Checksum(), s.d.Replica().Applied().Checksum; got != want {
		t.Errorf("the table says %s, the copy is at %s", got, want)
	}
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		t.Errorf("kept %+v, %v", entries, err)
	}
}

// A primary that has lost its table of page checksums rebuilds the table. It also replicates the commit that an
// application made while the node was stopped.
func TestPrimaryLosesItsTable(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	testenv.Must(t, os.Remove(filepath.Join(s.d.Dir, "pages")))
	app.Insert(4)
	s.open()
	stop := s.lead(1)
	end := s.reach(5)
	follower := newTestNode(t)
	follower.follow(s, 1, timelineOf(), end)
	stop()
	if s.d.Table.Checksum() != end.Checksum {
		t.Errorf("the table says %s, the log's end is %s", s.d.Table.Checksum(), end)
	}
	dbtest.WantRows(t, follower.path, "1 2 3 4")
}

// TestForeignFileOfAnotherKind puts a non-WAL database, or a file that is no database at all, at a replica's
// path. The follower must report ErrForeign, as it does for any unrelated database. With --replace, it must
// rename the file instead.
func TestForeignFileOfAnotherKind(t *testing.T) {
	t.Parallel()
	for name, make := range map[string]func(path string){
		"not in WAL mode": func(path string) { dbtest.SQLite(t, path, "CREATE TABLE t(a); INSERT INTO t VALUES(1)") },
		"no database": func(path string) {
			testenv.Must(t, os.WriteFile(path, []byte(strings.Repeat("no database\n", 1000)), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestNode(t)
			make(s.path)
			if _, err := s.settle(timelineOf(), false); !errors.Is(err, dbfile.ErrForeign) || s.d.IsOpen() {
				t.Fatalf("settled with %v", err)
			}
			s.d.Replace = true
			if _, err := s.settle(timelineOf(), false); !errors.Is(err, dbfile.ErrAbsent) {
				t.Fatalf("settled with %v", err)
			}
			if aside, err := filepath.Glob(s.path + ".replaced-*[0-9]"); err != nil || len(aside) != 1 {
				t.Errorf("put aside: %v, %v", aside, err)
			}
		})
	}
}

// A follower may find an unrelated database at the path where its replica belongs. By default it must return an
// error and leave the file alone. With --replace it must rename the file and its WAL to make room.
func TestForeignFile(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	testenv.Must(t, os.Chmod(s.path, 0o640))
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1, 2)
	app.Kill() // leaves the rows in the -wal
	if _, err := s.settle(timelineOf(), false); !errors.Is(err, dbfile.ErrForeign) {
		t.Fatalf("settled with %v", err)
	}
	if s.d.IsOpen() {
		t.Error("it was left open")
	}
	if aside, _ := filepath.Glob(s.path + ".replaced-*"); len(aside) != 0 {
		t.Fatalf("put aside without being told: %v", aside)
	}
	s.d.Replace = true
	if _, err := s.settle(timelineOf(), false); !errors.Is(err, dbfile.ErrAbsent) {
		t.Fatalf("settled with %v", err)
	}
	for _, path := range []string{s.path + "-wal", s.path + "-shm"} {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is still there: %v", path, err)
		}
	}
	aside, err := filepath.Glob(s.path + ".replaced-*[0-9]")
	if err != nil || len(aside) != 1 {
		t.Fatalf("put aside: %v, %v", aside, err)
	}
	was, err := os.Stat(aside[0])
	testenv.Must(t, err)
	if held, err := os.Stat(s.path); err != nil || !s.d.Missing() || held.Mode() != was.Mode() {
		t.Errorf("the place is not held like the file that was there: %v", err)
	}
	dbtest.WantRows(t, aside[0], "1 2")
	out := dbtest.SQLite(t, aside[0], "INSERT INTO t VALUES(3); SELECT count(*) FROM t")
	if out != "3" {
		t.Errorf("a write to what was put aside: %s", out)
	}
}

// TestReplaceSparesOwnCopies checks that the --replace flag leaves a valid replica in place. The flag is meant
// to move only unrelated files out of the way.
func TestReplaceSparesOwnCopies(t *testing.T) {
	t.Parallel()
	primary, s, _, stop := followed(t)
	defer stop()
	s.restart()
	s.d.Replace = true
	s.follow(primary, 1, timelineOf(), primary.reach(4))
	if aside, _ := filepath.Glob(s.path + ".replaced-*"); len(aside) != 0 {
		t.Errorf("put aside: %v", aside)
	}
}

// A follower's replica file can survive the loss of its data directory. The file still belongs to the
// follower's cluster, so a node must refuse to start a new cluster from it. Otherwise two clusters would accept
// writes to the same data.
func TestFencedFileIsNotAdopted(t *testing.T) {
	t.Parallel()
	_, follower, _, stop := followed(t)
	stop()
	follower.close()
	s := newTestNode(t)
	dbtest.Run(t, "cp", follower.path, s.path)
	if mark := dbtest.Run(t, "od", "-An", "-tu1", "-j18", "-N1", s.path); mark != "76" {
		t.Fatalf("the copy's mark is %s", mark)
	}
	r := &Primary{Database: s.d, Session: &Session{Epoch: 1, Valid: func() bool { return true }}}
	_, err := r.begin(t.Context())
	if !errors.Is(err, dbfile.ErrFencedCopy) || !strings.Contains(err.Error(), "lsnode join") || !strings.Contains(err.Error(), "lsnode release") ||
		!strings.Contains(err.Error(), s.path) {
		t.Errorf("adopted with %v", err)
	}
	if last := s.d.TXLog.Last("app"); !last.IsZero() {
		t.Errorf("the log stands at %s", last)
	}
	if mark, err := s.d.Replica().Mark(); err != nil || mark != sqlitefile.MarkFenced {
		t.Errorf("the mark is %d now, %v", mark, err)
	}
	s.wantRecord("nothing")
}

// A former primary must save its unreplicated commits before a repair overwrites them. A state file normally
// tells the node that such commits may exist. They must be saved even if that file is missing.
func TestForgottenWritesAreKept(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	asLogged := filepath.Join(t.TempDir(), "logged.db")
	dbtest.SQLite(t, s.path, ".backup "+asLogged)
	s.close()
	app.Insert(4)
	s.open()
	testenv.Must(t, s.d.Fence(t.Context()))
	s.close()
	testenv.Must(t, os.Remove(s.d.AppliedPath()))
	s.open()
	line := timelineOf(s.at(4))
	other := newTestNode(t) // This node becomes the next primary and continues from the last logged commit.
	dbtest.Run(t, "cp", "-a", filepath.Join(s.dir, "log"), other.dir)
	other.restart()
	testenv.Must(t, os.Rename(asLogged, other.path))
	testenv.Must(t, os.MkdirAll(other.d.Dir, 0o700))
	testenv.Must(t, apply.RecordOpen(other.d.AppliedPath(), other.path))
	stop := other.lead(2)
	defer stop()
	before := other.d.TXLog.Last("app").TXID
	dbtest.NewApplication(t, other.path).Insert(5)
	s.follow(other, 2, line, other.reach(before+1))
	dbtest.WantRows(t, s.path, "1 2 3 5")
	_, copied := s.quarantineEntry()
	dbtest.WantRows(t, copied, "1 2 3 4")
}

// SQLite can checkpoint and delete the WAL before lsnode reads it. lsnode then replicates the changes in the
// database file as one transaction, which covers an unknown number of commits. If a failover discards that
// transaction, the count of lost commits must be marked as inexact.
func TestCommitsShippedAsOneAreNotCounted(t *testing.T) {
	t.Parallel()
	for _, uncounted := range []bool{false, true} {
		s, app := deposed(t)
		if uncounted {
			s.close()
			app.Insert(4)
			app.Insert(5)
			app.Kill()
			dbtest.WantRows(t, s.path, "1 2 3 4 5") // WantRows runs sqlite3, which removes the WAL on exit.
			s.open()
		}
		stop := s.lead(1)
		before := s.d.TXLog.Last("app").TXID
		dbtest.NewApplication(t, s.path).Insert(6)
		s.reach(before + 1)
		stop()
		s.restart()
		_, err := s.settle(timelineOf(s.at(4)), false)
		testenv.Must(t, err)
		if entry, _ := s.quarantineEntry(); entry.Exact == uncounted {
			t.Errorf("with commits that nobody captured %t: %+v", uncounted, entry)
		}
	}
}

// Differing pages are a fault only if the last run left the replica intact.
func TestMismatchIsReportedOnlyForAnIntactReplica(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int{"intact": 1, "verification unfinished": 0} {
		t.Run(name, func(t *testing.T) {
			_, s, _, stop := followed(t)
			defer stop()
			s.restart()
			_, err := s.settle(timelineOf(), false) // After this check, a shutdown records the file's modification time.
			testenv.Must(t, err)
			s.close()
			if want == 0 { // A run that must verify the file, as after a power loss, ends before it has done so.
				dbtest.Run(t, "touch", s.path)
				s.open()
				testenv.Must(t, errors.Join(s.d.OpenIfExists(t.Context()), s.d.FenceHeld(t.Context(), nil)))
				s.crash()
				s.close()
			}
			testenv.Must(t, os.RemoveAll(s.path+"-wal"))
			testenv.Must(t, os.RemoveAll(s.path+"-shm"))
			dbtest.Run(t, "dd", "if=/dev/zero", "of="+s.path, "bs=1", "seek=8188", "count=4", "conv=notrunc", "status=none")
			s.open()
			if repair, err := s.settle(timelineOf(), false); err != nil || s.counted().mismatches != want {
				t.Errorf("repair %t, %v; %d mismatches, want %d", repair, err, s.counted().mismatches, want)
			}
		})
	}
}
