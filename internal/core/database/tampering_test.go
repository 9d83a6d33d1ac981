package database

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// tamperings lists ways in which operators and applications interfere with a replica's files. In some cases the
// follower must save the modified database in its quarantine directory before repairing it. The kept field
// lists the rows expected in the saved database.
var tamperings = []struct {
	name string
	do   func(t *testing.T, s *testNode)
	kept string
}{
	{"removed", func(t *testing.T, s *testNode) { removeAll(t, s.path) }, ""},
	{"removed without its WAL", func(t *testing.T, s *testNode) { testenv.Must(t, os.Remove(s.path)) }, ""},
	{"its WAL removed", func(t *testing.T, s *testNode) { testenv.Must(t, os.Remove(s.path+"-wal")) }, ""},
	{"made anew by an application", func(t *testing.T, s *testNode) {
		removeAll(t, s.path)
		dbtest.CreateTable(t, s.path)
		dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(77)")
	}, "77"},
	{"a backup put in its place", func(t *testing.T, s *testNode) {
		backup := filepath.Join(t.TempDir(), "backup.db")
		dbtest.SQLite(t, s.path, "VACUUM INTO '"+backup+"'")
		dbtest.SQLite(t, backup, "DELETE FROM t WHERE a=1; INSERT INTO t VALUES(78)")
		testenv.Must(t, os.Rename(backup, s.path))
	}, "2 3 78"},
	{"an older copy written over it", func(t *testing.T, s *testNode) {
		copy := filepath.Join(t.TempDir(), "copy.db")
		dbtest.SQLite(t, s.path, "VACUUM INTO '"+copy+"'")
		dbtest.SQLite(t, copy, "PRAGMA journal_mode=WAL; DELETE FROM t WHERE a=1; INSERT INTO t VALUES(79)")
		dbtest.Run(t, "cp", copy, s.path)
	}, "2 3 79"},
	{"a backup put back in two steps", func(t *testing.T, s *testNode) {
		hot := hotBackup(t, s.path, "DELETE FROM t WHERE a=1; INSERT INTO t VALUES(80);")
		removeAll(t, s.path)
		dbtest.Run(t, "cp", hot, s.path)
		afterDelay(t, func() error { return exec.Command("cp", hot+"-wal", s.path+"-wal").Run() })
	}, "2 3 80"},
	{"its WAL removed, and then a backup with its own put there", func(t *testing.T, s *testNode) {
		hot := hotBackup(t, s.path, "DELETE FROM t WHERE a=1; INSERT INTO t VALUES(82);")
		testenv.Must(t, errors.Join(os.Remove(s.path+"-wal"), os.Remove(s.path+"-shm")))
		afterDelay(t, func() error { // cp overwrites the existing inode
			return errors.Join(exec.Command("cp", hot, s.path).Run(), exec.Command("cp", hot+"-wal", s.path+"-wal").Run())
		})
	}, "2 3 82"},
	{"a backup written over it for a while", func(t *testing.T, s *testNode) {
		backup := filepath.Join(t.TempDir(), "backup.db")
		dbtest.SQLite(t, s.path, "VACUUM INTO '"+backup+"'")
		dbtest.SQLite(t, backup, "PRAGMA journal_mode=WAL; DELETE FROM t WHERE a=1; INSERT INTO t VALUES(81)")
		content, err := os.ReadFile(backup)
		testenv.Must(t, err)
		f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_TRUNC, 0)
		testenv.Must(t, err)
		_, err = f.Write(content[:4096])
		testenv.Must(t, err)
		afterDelay(t, func() error { _, err := f.Write(content[4096:]); return errors.Join(err, f.Close()) })
	}, "2 3 81"},
}

// hotBackup returns the path of a backup that was copied, with its WAL, while an application had it open.
// The changes made by the SQL argument are only in that WAL.
func hotBackup(t *testing.T, path, last string) string {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup.db")
	dbtest.SQLite(t, path, "VACUUM INTO '"+backup+"'")
	dbtest.NewApplication(t, backup).Run("PRAGMA journal_mode=WAL; " + last)
	dbtest.Run(t, "cp", backup, backup+"-hot")
	dbtest.Run(t, "cp", backup+"-wal", backup+"-hot-wal")
	return backup + "-hot"
}

// afterDelay runs the step callback in the background, after a delay that gives the node time to notice the
// preceding change.
func afterDelay(t *testing.T, step func() error) {
	done := make(chan error, 1)
	time.AfterFunc(300*time.Millisecond, func() { done <- step() })
	t.Cleanup(func() { testenv.Must(t, <-done) })
}

func removeAll(t *testing.T, path string) {
	t.Helper()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		// A running primary may already have removed the -wal or -shm.
		if err := os.Remove(path + suffix); !errors.Is(err, os.ErrNotExist) {
			testenv.Must(t, err)
		}
	}
}

// wantQuarantined fails the test unless the quarantine has exactly one entry, with these rows, or is empty
// if want is "".
func (s *testNode) wantQuarantined(want string) {
	s.t.Helper()
	if want != "" {
		_, path := s.quarantineEntry()
		dbtest.WantRows(s.t, path, want)
		return
	}
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		s.t.Errorf("in quarantine: %+v, %v", entries, err)
	}
}

// A running follower recovers when its replica's files are removed, replaced or overwritten. The replica gets
// the primary's content again, and data that the cluster lacks is saved in quarantine.
func TestCopyIsPutBackInItsPlace(t *testing.T) {
	testenv.Extended(t, "has many cases")
	t.Parallel()
	for _, how := range tamperings {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			primary, s, app, stop := followed(t)
			defer stop()
			s.following(primary, 1, timelineOf(), func(f *Follower) {
				s.until("stream", func() bool { return s.status().State == "streaming" })
				how.do(t, s)
				s.until("the copy in its place", func() bool {
					_, err := os.Stat(s.path + "-wal")
					return err == nil && dbtest.Run(t, "sh", "-c", "sqlite3 '"+s.path+"' 'SELECT group_concat(a) FROM (SELECT a FROM t ORDER BY a)' 2>&1 || true") == "1,2,3"
				})
				s.until("stream", func() bool { return s.status().State == "streaming" })
				for _, m := range primary.insertEach(app, 4) {
					f.Offer(m)
				}
				s.awaitVisible(primary.at(5))
			})
			dbtest.WantRows(t, s.path, "1 2 3 4")
			s.wantQuarantined(how.kept)
		})
	}
}

// TestFileBesideTheWALOfTheCopy checks that a follower notices when another database is moved into its
// replica's place. The replica's WAL stays behind, and its pages mask the differences in the new file. The
// follower must still detect the swap and restore the replica.
func TestFileBesideTheWALOfTheCopy(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		for _, m := range primary.insertEach(app, 4) {
			f.Offer(m)
		}
		s.awaitVisible(primary.at(5))
		backup := filepath.Join(t.TempDir(), "backup.db")
		dbtest.SQLite(t, s.path, "VACUUM INTO '"+backup+"'")
		dbtest.SQLite(t, backup, "INSERT INTO t VALUES(78)")
		testenv.Must(t, os.Rename(backup, s.path))
		s.until("quarantine", func() bool { entries, _ := s.d.Quarantine.List(); return len(entries) > 0 })
		s.until("stream", func() bool { return s.status().State == "streaming" })
	})
	dbtest.WantRows(t, s.path, "1 2 3 4")
	s.wantQuarantined("1 2 3 4 78")
}

// A follower must notice when another database is copied over its replica, even if the replica's WAL hides the
// new header. It must then restore the replica.
func TestOtherDatabaseWrittenOverACopyInUse(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	other := filepath.Join(t.TempDir(), "other.db")
	const fill = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<50) INSERT INTO u SELECT hex(randomblob(1500)) FROM n;"
	dbtest.SQLite(t, other, "CREATE TABLE t(a); CREATE TABLE u(a); INSERT INTO t VALUES(77);"+fill)
	app.Run("CREATE TABLE u(a); " + fill)
	s.follow(primary, 1, timelineOf(), primary.reach(6))
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
		app.Run("CREATE TABLE w(a);")
		primary.reach(7)
		f.Nudge()
		s.awaitVisible(primary.at(7))
		dbtest.Run(t, "cp", other, s.path)
		s.until("quarantine", func() bool { entries, _ := s.d.Quarantine.List(); return len(entries) > 0 })
		s.until("stream", func() bool { return s.status().State == "streaming" })
	})
	dbtest.WantRows(t, s.path, "1 2 3")
	if got := dbtest.SQLite(t, s.path, "PRAGMA integrity_check"); got != "ok" {
		t.Error(got)
	}
}

// If another program writes an old version of a page into a replica's database file, the follower must repair
// it. This applies even while a newer version in the WAL hides the damage.
func TestOlderPageBelowTheWAL(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Run("BEGIN; CREATE TABLE u(a); INSERT INTO u VALUES('older'); COMMIT;")
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	checkpoint := func() []byte {
		t.Helper()
		if ran, err := s.d.File.Checkpoint(sqlitefile.AllFrames); !ran || err != nil {
			t.Fatalf("checkpoint: %v, %v", ran, err)
		}
		content, err := os.ReadFile(s.path)
		testenv.Must(t, err)
		return content
	}
	before := checkpoint()
	app.Run("UPDATE u SET a='later';")
	s.follow(primary, 1, timelineOf(), primary.reach(6))
	checkpoint()
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		// Wait, so that the write below gives the file a later modification time than the checkpoint did.
		time.Sleep(dbtest.Briefly)
		file, err := os.OpenFile(s.path, os.O_RDWR, 0)
		testenv.Must(t, err)
		last := len(before) - int(s.d.File.PageSize())
		_, err = file.WriteAt(before[last:], int64(last))
		testenv.Must(t, errors.Join(err, file.Close()))
		s.until("the later page", func() bool { return dbtest.SQLite(t, s.path, "SELECT a FROM u") == "later" })
	})
	dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
	if got := dbtest.SQLite(t, s.path, "SELECT a FROM u"); got != "later" {
		t.Errorf("the copy says %q", got)
	}
}

// A follower renames a malformed file at the replica's path and downloads a new replica.
func TestMalformedFileGivesWay(t *testing.T) {
	t.Parallel()
	primary, s, _, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		damaged := filepath.Join(t.TempDir(), "damaged.db")
		dbtest.SQLite(t, s.path, "VACUUM INTO '"+damaged+"'")
		content, err := os.ReadFile(damaged)
		testenv.Must(t, err)
		copy(content[100:], strings.Repeat("damaged", 200))
		testenv.Must(t, os.WriteFile(damaged, content, 0o600))
		testenv.Must(t, os.Rename(damaged, s.path))
		s.until("the file aside", func() bool { aside, _ := filepath.Glob(s.path + ".replaced-*[0-9]"); return len(aside) == 1 })
		s.until("stream", func() bool { return s.status().State == "streaming" })
	})
	dbtest.WantRows(t, s.path, "1 2 3")
}

// A node that is about to become primary notices if its replica's files were removed, replaced or overwritten.
// It does not mistake another file at the path for the database.
func TestCandidateLooksAtItsPlace(t *testing.T) {
	testenv.Extended(t, "has many cases")
	t.Parallel()
	for _, how := range tamperings {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			_, s, _, stop := followed(t)
			stop()
			// The test needs the database to be open. Fence, which makes it read-only, opens it as a side
			// effect.
			testenv.Must(t, s.d.Fence(t.Context()))
			how.do(t, s)
			repair, err := s.settle(timelineOf(), true)
			if strings.HasPrefix(how.name, "removed") {
				if !errors.Is(err, dbfile.ErrAbsent) {
					t.Errorf("a candidate without a file has settled: %v", err)
				}
				if err := s.d.RepairFromLog(t.Context()); !errors.Is(err, dbfile.ErrAbsent) {
					t.Errorf("without a file its log has brought it forward: %v", err)
				}
				return
			}
			testenv.Must(t, err)
			if !repair {
				dbtest.WantRows(t, s.path, "1 2 3")
			}
			s.wantQuarantined(how.kept)
		})
	}
}

// A replica is modified outside SQLite, and its node becomes primary before it notices the change. The node
// must not replicate the modified data. It steps down, and its file is repaired.
func TestOverwrittenCopyIsNotShipped(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	app.Run("BEGIN; CREATE TABLE u(a); INSERT INTO u VALUES(77); COMMIT;")
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	for i := range 2 { // Move the pages of table u out of the WAL and into the main file.
		s.close()
		dbtest.SQLite(t, s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
		s.open()
		app.Insert(4 + i)
		s.follow(primary, 1, timelineOf(), primary.reach(walstream.TXID(6+i)))
	}
	stop()
	repair, err := s.settle(timelineOf(), true)
	if repair || err != nil {
		t.Fatalf("the candidate has settled: %v, %v", repair, err)
	}
	file, err := os.OpenFile(s.path, os.O_RDWR, 0)
	testenv.Must(t, err)
	_, err = file.WriteAt([]byte{78}, 3*int64(primary.d.File.PageSize())-1) // corrupt the row of table u
	testenv.Must(t, errors.Join(err, file.Close()))
	before := s.d.TXLog.Last("app").TXID
	cancel, ended := s.begin(&Session{Epoch: 2, AfterSwitchover: true, Valid: func() bool { return true }, Sole: func() bool { return false }})
	defer cancel()
	if err := ended(); !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("the term has ended with %v", err)
	}
	if last := s.d.TXLog.Last("app").TXID; last != before {
		t.Errorf("it has shipped commit %s; the last one was %s", last, before)
	}
	if _, err := s.settle(timelineOf(), false); err != nil {
		t.Error(err)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
	if got := dbtest.SQLite(t, s.path, "SELECT a FROM u"); got != "77" {
		t.Errorf("u has %q after the repair", got)
	}
}

// TestTablesMadeBeforeTheCopy covers an application that creates its database on a follower before the replica
// arrives. The follower may overwrite that database only if it holds no data, apart from records of schema
// migrations.
func TestTablesMadeBeforeTheCopy(t *testing.T) {
	t.Parallel()
	for _, made := range []struct {
		mode, sql string
		givesWay  bool
	}{
		{"delete", "CREATE TABLE t(a)", true},
		{"delete", "CREATE TABLE t(a); INSERT INTO t VALUES(9)", false},
		{"wal", "CREATE TABLE t(a)", true},
		{"wal", "CREATE TABLE t(a); CREATE TABLE u(k PRIMARY KEY, v) WITHOUT ROWID; CREATE INDEX i ON t(a)", true},
		{"wal", "CREATE TABLE t(a); INSERT INTO t VALUES(9)", false},
		{"wal", "CREATE TABLE t(a); CREATE TABLE u(k PRIMARY KEY) WITHOUT ROWID; INSERT INTO u VALUES(9)", false},
		{"delete", "CREATE TABLE t(a); CREATE TABLE django_migrations(id INTEGER PRIMARY KEY AUTOINCREMENT, app, name, applied); " +
			"INSERT INTO django_migrations(app, name, applied) VALUES('auth', '0001_initial', datetime())", true},
		{"wal", "CREATE TABLE t(a); CREATE TABLE schema_migrations(version PRIMARY KEY); INSERT INTO schema_migrations VALUES('20260101000000')", true},
	} {
		primary, _, _, stop := followed(t)
		s := newTestNode(t)
		dbtest.SQLite(t, s.path, "PRAGMA journal_mode="+made.mode+"; "+made.sql)
		s.following(primary, 1, timelineOf(), func(*Follower) {
			want := api.StateStreaming
			if !made.givesWay {
				want = api.StateRefused
			}
			s.until(string(want), func() bool { return s.status().State == want })
		})
		want := ""
		if made.givesWay {
			want = "1 2 3"
		}
		if got := dbtest.SQLite(t, s.path, "SELECT group_concat(a,' ') FROM (SELECT a FROM t WHERE a<9 ORDER BY a)"); got != want {
			t.Errorf("%s: it has %q, want %q", made.sql, got, want)
		}
		stop()
	}
}

// With the --replace flag, a follower renames an existing database that is in the way of its replica. An
// application that still has that database open must get an error when it writes.
func TestFilePutAsideIsClosedToWriters(t *testing.T) {
	t.Parallel()
	primary, _, _, stop := followed(t)
	defer stop()
	s := newTestNode(t)
	s.d.Replace = true
	dbtest.CreateTable(t, s.path)
	early := dbtest.NewApplication(t, s.path)
	early.Insert(9)
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("stream", func() bool { return s.status().State == api.StateStreaming })
	})
	if output := early.Run("INSERT INTO t VALUES(10);"); !strings.Contains(output, "readonly") {
		t.Errorf("an application still writes to a file that was put aside: %q", output)
	}
	aside, err := filepath.Glob(s.path + ".replaced-*[0-9]")
	if err != nil || len(aside) != 1 {
		t.Fatalf("aside: %v, %v", aside, err)
	}
	dbtest.WantRows(t, aside[0], "9")
	dbtest.WantRows(t, s.path, "1 2 3")
}

// A new primary that lacks a database must fetch it from the previous primary. The previous primary must then
// follow without treating any of its commits as lost.
func TestPrimaryGetsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	first, second := newTestNode(t), newTestNode(t)
	dbtest.CreateTable(t, first.path)
	dbtest.SQLite(t, first.path, "INSERT INTO t VALUES(1),(2)")
	first.lead(1)()
	line := timelineOf()
	if repair, err := first.settle(line, false); repair || err != nil {
		t.Fatalf("its own file needs a repair: %v, %v", repair, err)
	}
	stop := second.leadAs(&Session{
		Epoch: 2, Valid: func() bool { return true },
		Fetch: func(ctx context.Context, d *Database) error { return d.RestoreReplica(ctx, 2, first.dial(), line) },
	})
	defer stop()
	dbtest.SQLite(t, second.path, "INSERT INTO t VALUES(3)")
	goal := second.reach(2)
	// Add epoch 2 to the cluster's history. An entry normally records the primary's position in each database
	// when it was elected. This entry has none, because node n2 did not have the database yet.
	line.Terms = append(line.Terms, state.Term{Epoch: 2, Node: "n2"})
	first.follow(second, 2, line, goal)
	dbtest.WantRows(t, first.path, "1 2 3")
	first.wantQuarantined("")
}

// TestCopyBecomesUnreadable checks that a follower renames a replica that becomes unreadable, and downloads a
// new one. In practice this happens when an operator replaces the replica with another database's main file but
// forgets its WAL.
func TestCopyBecomesUnreadable(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	testenv.Must(t, err)
	_, err = f.WriteAt([]byte{0, 1, 0, 0}, 28) // set the header's page count beyond the end of the file
	testenv.Must(t, errors.Join(err, f.Close()))
	app.Insert(4)
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	dbtest.WantRows(t, s.path, "1 2 3 4")
	if aside, err := filepath.Glob(s.path + ".replaced-*"); len(aside) == 0 || err != nil {
		t.Errorf("put aside: %v, %v", aside, err)
	}
}

// Until its replica arrives, a follower reserves the path with an empty read-only database. Applications must
// be unable to write to this placeholder, or to keep reading it once the replica is there.
//
// The test also checks that OpenIfExists removes a placeholder.
func TestPlaceIsHeldForTheCopy(t *testing.T) {
	t.Parallel()
	primary, _, _, stop := followed(t)
	defer stop()
	s := newTestNode(t)
	testenv.Must(t, s.d.CreatePlaceholder())
	early := dbtest.NewApplication(t, s.path)
	if output := early.Run("CREATE TABLE IF NOT EXISTS t(a);"); !strings.Contains(output, "readonly") {
		t.Errorf("an application makes its table where the copy is to be: %q", output)
	}
	if !s.d.Missing() {
		t.Error("the place that is held counts as the copy")
	}
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("stream", func() bool { return s.status().State == api.StateStreaming })
	})
	dbtest.WantRows(t, s.path, "1 2 3")
	if output := early.Run("SELECT count(*) FROM sqlite_master;"); !strings.Contains(output, "not a database") {
		t.Errorf("who was there before the copy is told %q", output)
	}
	alone := newTestNode(t)
	testenv.Must(t, alone.d.CreatePlaceholder())
	testenv.Must(t, alone.d.OpenIfExists(t.Context()))
	dbtest.CreateTable(t, alone.path)
}

// A primary whose database file is deleted must step down, even if no other node can take over. It must first
// log all commits. Applications that still have the file open must get an error when they write.
func TestRemovedFileIsClosed(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	cancel, ended := s.begin(&Session{
		Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return false }, HandOverWithin: 200 * time.Millisecond,
		HandOver: func(context.Context) error { return errors.New("nobody is there") },
	})
	defer cancel()
	s.reach(1)
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1)
	s.reach(2)
	removeAll(t, s.path)
	app.Insert(2, 3)
	if err := ended(); !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("the term has ended with %v", err)
	}
	if last := s.d.TXLog.Last("app").TXID; last != 4 {
		t.Errorf("the log has %d commits of 4", last)
	}
	if output := app.Run("INSERT INTO t VALUES(4);"); !strings.Contains(output, "readonly") {
		t.Errorf("an application writes to a file that is gone: %q", output)
	}
}
