package capture_test

import (
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A database is quiet only while its next commit is sure to be announced.
func TestQuietDatabaseAnnouncesItsNextCommit(t *testing.T) {
	watcher, err := filewatch.NewWatcher() // it does not run, so only Drain delivers its events
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = watcher.Close() })
	if watcher.Deaf() {
		testenv.Missing(t, testenv.Kernel, "needs an inotify instance")
	}
	var announced atomic.Bool
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.Watcher, c.OnActivity = watcher, func() { announced.Store(true) } })
	quiet := func() bool { return watcher.Drain() == nil && w.c.Activity() == capture.Quiet }
	for range 3 {
		testenv.Eventually(t, "the database is quiet", quiet)
		announced.Store(false)
		shell(t, w.path, "insert into log values(null)")
		if err := watcher.Drain(); err != nil || !announced.Load() {
			t.Fatalf("a commit was not announced: %v", err)
		}
	}

	// A writer may have written its frames already, and then commits without an event.
	testenv.Eventually(t, "the database is quiet", quiet)
	shm, err := os.OpenFile(w.path+"-shm", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer shm.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: sqlitefile.LockWrite, Len: 1}
	if err := unix.FcntlFlock(shm.Fd(), unix.F_OFD_SETLKW, &lock); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "everything is shipped", func() bool {
		if quiet() {
			t.Fatal("the database is quiet although it has a writer")
		}
		return w.c.Activity() == capture.Shipped
	})
}
