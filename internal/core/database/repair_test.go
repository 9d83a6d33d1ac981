package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sys/unix"
)

// promoted simulates a failover that loses commits, and returns the old and the new primary.
//
// Both have rows 1 and 2. Only the old primary has rows 3 to 5, and it has logged only row 3. The new primary
// has inserted row 9 in epoch 2.
func promoted(t *testing.T) (old, next *testNode, stop func()) {
	t.Helper()
	old = newTestNode(t)
	dbtest.CreateTable(t, old.path)
	stopOld := old.lead(1)
	app := dbtest.NewApplication(t, old.path)
	old.insertEach(app, 1, 2)
	next = newTestNode(t)
	next.follow(old, 1, timelineOf(), old.reach(3))
	old.insertEach(app, 3)
	stopOld()
	app.Insert(4, 5) // The node is no longer primary, so these commits are not logged.
	start := next.d.TXLog.Last("app")
	if repair, err := next.settle(timelineOf(start), true); err != nil || repair {
		t.Fatalf("settle the next primary: %t, %v", repair, err)
	}
	stop = next.lead(2)
	next.insertEach(dbtest.NewApplication(t, next.path), 9)
	return old, next, stop
}

// A node that rejoins with commits that the cluster lacks quarantines them, and is repaired page by page
// without disturbing its readers.
func TestRejoin(t *testing.T) {
	t.Parallel()
	old, next, stop := promoted(t)
	defer stop()
	reader := dbtest.NewApplication(t, old.path)
	reader.Run("BEGIN;")
	if got := reader.Run("SELECT count(*) FROM t;"); got != "5" {
		t.Fatalf("the reader sees %s rows", got)
	}
	old.follow(next, 2, timelineOf(old.at(3)), next.reach(4))
	entry, copied := old.quarantineEntry()
	if entry.Logged != 1 || entry.Uncaptured != 2 || !entry.Exact {
		t.Errorf("kept %+v", entry)
	}
	dbtest.WantRows(t, copied, "1 2 3 4 5")
	dbtest.WantRows(t, old.path, "1 2 9")
	if got := reader.Run("SELECT count(*) FROM t;"); got != "5" {
		t.Errorf("the reader's transaction sees %s rows now", got)
	}
	if got := reader.Run("COMMIT; SELECT count(*) FROM t;"); got != "3" {
		t.Errorf("then it sees %s rows", got)
	}
	old.wantRecord("a copy")
	if c := old.counted(); c.repairs != 1 || c.quarantined != 3 || c.gaps != 0 {
		t.Errorf("counted %+v", c)
	}
	if old.d.Table.Checksum() != old.d.TXLog.Last("app").Checksum {
		t.Error("the table does not agree with the log")
	}
}

// TestRejoinIsCutOff checks that a former primary can rejoin the cluster although it crashes at four successive
// stages of doing so. It must save exactly one copy of the commits that it lost in the failover.
func TestRejoinIsCutOff(t *testing.T) {
	t.Parallel()
	old, next, stop := promoted(t)
	defer stop()
	line := timelineOf(old.at(3))
	repaired := func() *walstream.Txn {
		_, err := old.settle(line, false)
		testenv.Must(t, err)
		testenv.Must(t, old.d.Rescan(t.Context()))
		txn, spool, err := old.d.fetch(t.Context(), next.dial(), line, old.d.Table, old.d.File.PageSize())
		testenv.Must(t, err)
		defer spool.Close()
		testenv.Must(t, old.d.Replica().Repair(t.Context(), txn))
		testenv.Must(t, old.d.Replica().Sync(t.Context()))
		return txn
	}
	steps := map[string]func(){
		"before anything":                       func() {},
		"after the file was kept":               func() { _, err := old.settle(line, false); testenv.Must(t, err) },
		"when it was repaired, not logged":      func() { repaired() },
		"when what was fetched was still there": func() { testenv.Must(t, old.d.restartLog(t.Context(), repaired(), 0)) },
	}
	for _, step := range []string{"before anything", "after the file was kept", "when it was repaired, not logged", "when what was fetched was still there"} {
		steps[step]()
		old.crash()
	}
	old.follow(next, 2, line, next.reach(4))
	old.quarantineEntry()
	dbtest.WantRows(t, old.path, "1 2 9")
	old.wantRecord("a copy")
	old.following(next, 2, line, func(*Follower) {
		old.until("what was fetched is gone", func() bool {
			_, err := os.Stat(old.d.spoolPath())
			return errors.Is(err, os.ErrNotExist)
		})
	})
}

// A node can create its replica from downloaded pages that are on another file system, although the download
// cannot be renamed into place.
func TestSeedOntoAnotherFileSystem(t *testing.T) {
	t.Parallel()
	primary, _, _, stop := followed(t)
	defer stop()
	s, disk := newTestNode(t), t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=8m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		testenv.Must(t, errors.Join(s.d.Close(context.Background()), unix.Unmount(disk, unix.MNT_DETACH)))
	})
	s.path = filepath.Join(disk, "app.db")
	s.d.Path = s.path
	testenv.Must(t, s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()))
	if got, want := dbtest.SQLite(t, s.path, "SELECT * FROM t"), dbtest.SQLite(t, primary.path, "SELECT * FROM t"); got != want {
		t.Errorf("the copy has %q, want %q", got, want)
	}
	if left, err := filepath.Glob(filepath.Join(disk, ".*")); err != nil || len(left) > 0 {
		t.Errorf("left: %s, %v", left, err)
	}
}

// RestoreReplica refuses to copy from a node whose position is not on the cluster's timeline.
func TestSourceOffTheLine(t *testing.T) {
	t.Parallel()
	old, next, stop := promoted(t)
	defer stop()
	s := newTestNode(t)
	// The node to copy from is in epoch 2. Build a cluster history that skips epoch 2, so that RestoreReplica
	// must reject that node's data.
	line := timelineOf(walstream.Position{Epoch: 1, TXID: 2, Checksum: dbtest.At(1, 2).Checksum})
	line.Terms[1].Epoch = 3
	if err := s.d.RestoreReplica(t.Context(), 3, next.dial(), line); !errors.Is(err, errOffTimeline) {
		t.Errorf("seeded with %v", err)
	}
	if !s.d.Missing() {
		t.Error("a file was made")
	}
	_ = old
}

// A replica's page that was changed outside SQLite is repaired. The first change happens while the node is
// down, and is found at startup. The second is found by an explicit repair, which compares all pages.
func TestStrayWriteIsRepaired(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Run("CREATE TABLE u(a); INSERT INTO u VALUES('good');")
	s.follow(primary, 1, timelineOf(), primary.reach(6))
	write := func() {
		dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
		dbtest.Run(t, "python3", "-c", `
import sys
p = sys.argv[1]
b = open(p, 'rb').read()
assert b.count(b'good') == 1
open(p, 'r+b').write(b.replace(b'good', b'evil'))`, s.path)
	}
	good := func() {
		t.Helper()
		if got := dbtest.SQLite(t, s.path, "SELECT a FROM u"); got != "good" {
			t.Errorf("the copy says %s", got)
		}
	}
	s.close()
	write()
	s.open()
	app.Insert(4)
	s.follow(primary, 1, timelineOf(), primary.reach(7))
	good()
	write()
	testenv.Must(t, s.d.repair(t.Context(), 1, primary.dial(), timelineOf(), nil))
	good()
	if n := s.d.Counts.RepairedPages.Value(); n == 0 || s.counted().repairs != 2 {
		t.Errorf("%g pages in %d repairs were counted", n, s.counted().repairs)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// While the node is down, the test clears the read-only flag in the replica's header and commits a row. After
// the restart, the node must save the modified database in its quarantine directory and repair the replica.
func TestUnmarkedCopyIsKept(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.close()
	dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
	dbtest.Run(t, "python3", "-c", "import sys; f = open(sys.argv[1], 'r+b'); f.seek(18); f.write(b'\\2')", s.path)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(99)")
	s.open()
	testenv.Must(t, s.d.Fence(t.Context()))
	app.Insert(4)
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	entry, copied := s.quarantineEntry()
	if entry.Uncaptured != 1 {
		t.Errorf("kept %+v", entry)
	}
	dbtest.WantRows(t, copied, "1 2 3 99")
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// When the primary's page size changes, the follower creates a new replica file. An open read transaction
// continues to see the old content.
func TestPageSizeChanges(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	reader := dbtest.NewApplication(t, s.path)
	reader.Run("BEGIN;")
	reader.Run("SELECT count(*) FROM t;")
	stop()
	primary.close()
	app.Kill()
	changePageSize(t, primary.path)
	primary.open()
	defer primary.lead(1)()
	goal := primary.reach(5)
	s.follow(primary, 1, timelineOf(), goal)
	if got := dbtest.SQLite(t, s.path, "PRAGMA page_size"); got != "8192" {
		t.Errorf("the copy's page size is %s", got)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
	if out := dbtest.SQLite(t, s.path, "PRAGMA journal_mode"); out != "wal" {
		t.Errorf("the copy's journal mode is %s", out)
	}
	if got := reader.Run("SELECT group_concat(a,' ') FROM t;"); got != "1 2 3" {
		t.Errorf("the old file's reader sees %q", got)
	}
	if out := dbtest.NewApplication(t, s.path).Run("INSERT INTO t VALUES(5);"); !strings.Contains(out, "readonly") {
		t.Errorf("a write to the new copy: %q", out)
	}
	if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != 0 {
		t.Errorf("kept %+v, %v", entries, err)
	}
}

// RepairFromLog brings an outdated file up to the last logged commit without another node. This works if the
// log holds every page that must change.
func TestRollForward(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.close()
	dbtest.Run(t, "sqlite3", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
	before := filepath.Join(t.TempDir(), "before.db")
	dbtest.Run(t, "cp", s.path, before)
	s.open()
	app.Insert(4)
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	last := s.d.TXLog.Last("app")
	// Simulate a power loss: stop the node and put back an older copy of the database file. The transaction log
	// keeps the newer commit.
	s.close()
	testenv.Must(t, durable.Remove(s.path+"-wal"))
	testenv.Must(t, durable.Remove(s.path+"-shm"))
	dbtest.Run(t, "cp", before, s.path)
	s.open()
	dbtest.WantRows(t, s.path, "1 2 3")
	testenv.Must(t, s.d.Fence(t.Context()))
	testenv.Must(t, s.d.Replica().Forget(t.Context()))
	testenv.Must(t, s.d.RepairFromLog(t.Context()))
	dbtest.WantRows(t, s.path, "1 2 3 4")
	s.wantRecord("a copy")
	if got := s.d.Replica().Applied(); got != last {
		t.Errorf("it stands at %s, want %s", got, last)
	}
}
