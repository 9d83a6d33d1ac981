package database

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/ondisk/ondisktest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const largeCommit = "CREATE TABLE large AS SELECT randomblob(1000000);"

// newNodeIn returns a node whose database, with the empty table t, is in dir.
func newNodeIn(t *testing.T, dir string) *testNode {
	s := newTestNode(t)
	s.path = filepath.Join(dir, "app.db")
	s.restart()
	dbtest.CreateTable(t, s.path)
	return s
}

// failFsync runs SQL while the disk fails. Another process then receives the error, so that no later one does.
func (s *testNode) failFsync(disk *ondisktest.ThinDisk, sql, path string) {
	disk.WhileFull(func() {
		out := dbtest.TrySQLite(s.path, "PRAGMA busy_timeout=10000; PRAGMA synchronous=OFF;"+sql)
		if exec.Command("sync", "-d", path).Run() == nil && !strings.Contains(out, "I/O error") { // XFS fails a checkpoint itself
			s.t.Fatal("the fsync has succeeded")
		}
	})
}

func (s *testNode) wantSyncError(want string) {
	s.t.Helper()
	if err := s.d.SyncFiles(s.t.Context()); err == nil || !strings.Contains(s.status().Error, want) {
		s.t.Fatalf("SyncFiles() = %v, and the status has the error %q; want %q in it", err, s.status().Error, want)
	}
}

func TestCommitsSyncedAfterAFailedFsyncReachTheDisk(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*testNode){"kill": (*testNode).crash, "stop": (*testNode).restart} {
		t.Run(name, func(t *testing.T) {
			ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
				s := newNodeIn(t, disk.Dir)
				s.lead(1)()
				s.failFsync(disk, largeCommit, s.path+"-wal")
				restart(s)
				stop := s.lead(2)
				testenv.Succeeds(t, "a sync", func() error { return s.d.SyncFiles(t.Context()) })
				s.wantEmptyWAL(true)
				dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
				testenv.Must(t, s.d.SyncFiles(t.Context()))
				stop()
				s.close()
				disk.Remount()
				dbtest.WantRows(t, s.path, "1")
			})
		})
	}
}

func TestReaderDelaysSyncsOnlyAfterAFailedFsync(t *testing.T) {
	t.Parallel()
	ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
		s := newNodeIn(t, disk.Dir)
		s.lead(1)()
		reader := dbtest.NewApplication(t, s.path)
		reader.Run("INSERT INTO t VALUES(1); BEGIN; SELECT * FROM t;")
		s.crash()
		stop := s.lead(2)
		testenv.Must(t, s.d.SyncFiles(t.Context()))
		stop()

		s.failFsync(disk, largeCommit, s.path+"-wal")
		s.crash()
		s.lead(3)
		s.wantSyncError("long transactions")
		reader.Run("COMMIT;")
		testenv.Succeeds(t, "a sync", func() error { return s.d.SyncFiles(t.Context()) })
		s.wantEmptyWAL(true)
	})
}

func TestFailedWriteOfTheMainFileFailsSyncsUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
		s := newNodeIn(t, disk.Dir)
		s.lead(1)()
		app := dbtest.NewApplication(t, s.path) // keeps the wal-index, which records the checkpoint
		app.Run(largeCommit + "INSERT INTO t VALUES(1);")
		s.failFsync(disk, "PRAGMA wal_checkpoint", s.path)
		repeated := s.d.File.Index().Backfill() == 0 // XFS fails the checkpoint, and the next one repairs the file
		s.crash()
		stop := s.lead(2)
		if repeated {
			app.Quit()
		} else {
			s.wantSyncError("with a copy")
			stop()
			app.Quit()
			if s.d.SoleWAL.Empty(t.Context()) == nil {
				t.Error("the stop reports no error")
			}
			s.wantEmptyWAL(false)

			s.restart()
			s.spoil(`for f in $1 $1-wal; do cp --attributes-only -p $f $f.new && dd if=$f of=$f.new bs=1M conv=fsync && mv $f.new $f; done`)
			stop = s.lead(3)
		}
		testenv.Succeeds(t, "a sync", func() error { return s.d.SyncFiles(t.Context()) })
		dbtest.WantOutput(t, s.status().Warning, "")
		stop()
		s.close()
		disk.Remount()
		dbtest.WantRows(t, s.path, "1")
	})
}

func TestOnlyAKillRequiresAComparisonWithTheDisk(t *testing.T) {
	t.Parallel()
	s := newNodeIn(t, t.TempDir())
	wantPending := func(restart func(), want bool) {
		t.Helper()
		restart()
		s.lead(1)()
		if got := s.d.Disk.Pending(); got != want {
			t.Errorf("pending = %t, want %t", got, want)
		}
	}
	wantPending(s.restart, false)
	wantPending(s.crash, true)
	wantPending(s.restart, true)
	testenv.Must(t, s.d.SyncFiles(t.Context()))
	wantPending(s.restart, false)
}

// Linux can evict the log's unwritten pages without a reboot. A spot check skips the page of table t.
func TestReplicaThatIsAheadOfItsShrunkenLogIsVerified(t *testing.T) {
	t.Parallel()
	for _, shrinks := range []bool{false, true} {
		primary, s := stoppingSole(t)
		primary.lead(1)
		_, err := s.settle(timelineOf(), false) // the follower may have stopped before it opened its new replica
		testenv.Must(t, err)
		testenv.Must(t, s.d.Replica().Sync(t.Context()))
		s.spoil(`cd $(dirname $1); cp -a log log.old; cp -a state state.old`)
		dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(2)")
		s.follow(primary, 1, timelineOf(), primary.reach(3))
		s.spoil(`cp $1 $1.old; cp $1-wal $1-wal.old`)
		s.close()
		s.spoil(`cp $1.old $1; cp $1-wal.old $1-wal; cd $(dirname $1); rm -r state; mv state.old state`)
		if shrinks {
			s.spoil(`cd $(dirname $1); rm -r log; mv log.old log`)
		}
		s.open()
		_, err = s.settle(timelineOf(), false)
		testenv.Must(t, err)
		dbtest.WantOutput(t, s.d.Replica().Start().String(), "after a crash")
		if scanned := s.d.Counts.Scans.Value() > 0; scanned != shrinks {
			t.Errorf("the log has shrunk = %t, but the replica was verified = %t", shrinks, scanned)
		}
	}
}
