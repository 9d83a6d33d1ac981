package guard

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The guard (a node's watchdog process) makes the database read-only as soon as the node dies, although the
// lease is valid for another minute.
func TestNodeDies(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"", "locked"} {
		s := newFixture(t, what)
		if what == "" {
			s.wantWritable("before its time")
		}
		s.signal(syscall.SIGKILL)
		testenv.Eventually(s.t, "it is fenced", s.fenced)
	}
}

func TestNodeIsStopped(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	s.command("renew 500ms")
	s.signal(syscall.SIGSTOP)
	testenv.Eventually(s.t, "it is fenced", s.fenced)
	s.signal(syscall.SIGCONT)
	// The node held no write lock, so its guard process must not have killed it.
	s.wantAlive()
}

// The guard (a node's watchdog process) kills a node that still holds the write lock after its lease has
// expired. It kills a suspended node right away, and a running node after hangLeases leases.
func TestNodeHangsWithLock(t *testing.T) {
	testenv.Extended(t, "waits in real time")
	t.Parallel()
	for what, hang := range map[string]func(*fixture){
		"locked and stopped, slow": func(s *fixture) { s.command("renew 500ms"); s.signal(syscall.SIGSTOP) },
		"locked read locks, slow":  func(s *fixture) { s.command("renew 500ms"); s.signal(syscall.SIGSTOP) },
		"locked":                   func(s *fixture) { s.command("lose") },
	} {
		s := newFixture(t, what)
		hang(s)
		testenv.Eventually(s.t, what+": it is killed", s.dead)
		testenv.Eventually(s.t, what+": it is fenced", s.fenced)
	}
}

// The guard (a node's watchdog process) opens the database while the node is still healthy, without blocking
// writers. It reopens the database when the file is replaced.
func TestGuardIsPrepared(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	testenv.Eventually(s.t, "the guard has the database open", s.prepared)
	if s.locked() {
		t.Error("ready only, it keeps writers out")
	}
	s.wantWritable("the guard is ready")
	if got, want := s.realTimeThreads(), permitted(); got != want {
		t.Errorf("%d threads have real-time priority, want %d", got, want)
	}
	other := s.path + ".other"
	if err := errors.Join(os.Rename(s.path+"-shm", other+"-shm"), os.Rename(s.path+"-wal", other+"-wal"), os.Rename(s.path, other)); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(s.t, "the guard has the other file open no more", func() bool { return !s.holdsOpen(other + "-shm") })
	s.create()
	testenv.Eventually(s.t, "the guard has the new database open", s.prepared)
}

// The guard process blocks writers when the lease is about to expire, and unblocks them after a renewal. It
// does the same when the node gets SIGSTOP and then SIGCONT.
func TestHoldIsUndone(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "slow")
	testenv.Eventually(s.t, "the guard has the database open", s.prepared)
	s.command("renew 8s")
	testenv.Eventually(s.t, "writers are kept out", s.locked)
	// With 15s of lease left, writers are blocked only while the node is stopped by SIGSTOP.
	s.command("renew 15s")
	testenv.Eventually(s.t, "writers are let in again", func() bool { return !s.locked() })
	s.wantWritable("the lease was renewed")
	s.signal(syscall.SIGSTOP)
	testenv.Eventually(s.t, "writers are kept out again", s.locked)
	s.signal(syscall.SIGCONT)
	testenv.Eventually(s.t, "writers are let in again", func() bool { return !s.locked() })
	s.wantWritable("the node went on in time")
}

// When the lease expires, writers cannot be blocked until an open write transaction ends, which may be too
// late. The node's status must report such an incident, even after a restart.
func TestLateIsKept(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "sole")
	app := s.beginWrite("")
	s.command("lose")
	time.Sleep(2*testTiming.Margin + testTiming.Lease/2) // wait until the lease deadline and the safety margin have passed
	if late, err := readLate(s.dir); err != nil || late.Count != 0 {
		t.Errorf("before it is closed: %+v, %v", late, err)
	}
	app.commit(t)
	testenv.Eventually(s.t, "it is fenced", s.fenced)
	testenv.Eventually(s.t, "it is kept that it was late", func() bool { late, err := readLate(s.dir); return err == nil && late.Count == 1 })
	c, err := Open(Config{Command: []string{"none"}, Node: "a", DataDir: s.dir, Timing: testTiming})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if late := c.Status().Late; late.Count != 1 || late.Worst < testTiming.Lease/2 || time.Since(late.Last) > time.Minute {
		t.Errorf("the next life says %+v", late)
	}
}

// After the lease expires, the guard process needs the write lock to make the database read-only. It may kill a
// node that holds this lock. If an application holds the lock, the guard must wait and leave the node alive.
func TestApplicationWrites(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	app := s.beginWrite("INSERT INTO item VALUES(7);")
	s.command("lose")
	testenv.Eventually(s.t, "the guard wants to fence", func() bool { return s.page.fenced() == 3 })
	patient := bootTime() + testTiming.Lease
	testenv.Eventually(s.t, "the guard's patience ends", func() bool { return s.page.beat() > patient+10*superviseInterval })
	// The node must survive, because the write lock belongs to the application.
	s.wantAlive()
	if got := s.write(); got != busy {
		t.Errorf("another writer's write is %s", got)
	}
	app.commit(t)
	testenv.Eventually(s.t, "it is fenced", s.fenced)
	if got, err := s.sql("SELECT count(*) FROM item WHERE n=7"); got != "1" || err != nil {
		t.Errorf("what was begun before is there %s times, %v", got, err)
	}
}

func TestOnlyVoterIsLeftAlone(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "sole")
	s.signal(syscall.SIGSTOP)
	s.awaitPoll()
	if s.prepared() {
		t.Error("the guard has open what it is never to close")
	}
	s.wantWritable("stopped")
	s.signal(syscall.SIGKILL)
	testenv.Eventually(s.t, "the guard leaves", func() bool { return len(s.guards()) == 0 })
	s.wantWritable("killed")
}

func TestOrderlyEnd(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	if _, err := fmt.Fprintln(s.input, "end"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(s.t, "the node ends", s.dead)
	if got := s.guards(); len(got) != 0 {
		t.Errorf("guards %v stay", got)
	}
	s.wantWritable("the node has closed it by itself")
}

// Killing a node must not cause its database's WAL to be deleted. SQLite deletes a WAL when the last connection
// closes. The guard, a watchdog process that outlives the node, prevents this by keeping the database open.
func TestWALIsKeptForNextLife(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	s.signal(syscall.SIGKILL)
	testenv.Eventually(s.t, "it is fenced", s.fenced)
	for range 5 {
		if out, err := s.sql("SELECT count(*) FROM item"); err != nil {
			t.Errorf("read: %s, %v", out, err)
		}
	}
	if st, err := os.Stat(s.path + "-wal"); err != nil || st.Size() == 0 {
		t.Errorf("the WAL is gone: %v", err)
	}
	if got := s.guards(); len(got) != 1 {
		t.Errorf("guards %v are there", got)
	}
}

// An operator restores a backup in two steps: first the database, then its WAL. The guard, the node's watchdog
// process, must not open the new file in between. SQLite would index an empty WAL and keep using that index, so
// it would miss the commits in the restored WAL.
func TestReplacedInSteps(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	testenv.Eventually(s.t, "the guard has the database open", s.prepared)
	backup := filepath.Join(s.dir, "backup.db")
	hot := fmt.Sprintf(".shell cp '%s' '%s-hot' && cp '%s-wal' '%s-hot-wal'", backup, backup, backup, backup)
	if out, err := exec.Command("sqlite3", backup, "PRAGMA journal_mode=WAL; CREATE TABLE item(n); INSERT INTO item VALUES(1); PRAGMA wal_checkpoint(TRUNCATE)",
		"INSERT INTO item VALUES(2)", hot).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, args := range [][]string{{"rm", s.path + "-wal", s.path + "-shm"}, {"cp", backup + "-hot", s.path}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	for range 3 {
		before := s.page.beat()
		testenv.Eventually(s.t, "the guard looks", func() bool {
			// Simulate a slow restore by updating the database file's modification time. While the file keeps
			// changing, the guard process must not open it.
			if err := os.Chtimes(s.path, time.Time{}, time.Now()); err != nil {
				t.Error(err)
			}
			return s.page.beat() != before
		})
	}
	if out, err := exec.Command("cp", backup+"-hot-wal", s.path+"-wal").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got, err := s.sql("SELECT group_concat(n) FROM item"); got != "1,2" || err != nil {
		t.Errorf("the backup has %q, %v", got, err)
	}
	testenv.Eventually(s.t, "the guard has the new file open", s.prepared)
}
