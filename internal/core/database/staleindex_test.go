package database

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// watchStaleIndexes returns a function that polls for a locked-out process.
func (s *testNode) watchStaleIndexes() (lockedOut func() bool) {
	stale := new(dbfile.StaleIndexes)
	s.d.StaleIndexes = stale
	s.t.Cleanup(stale.Close)
	return func() bool {
		stale.Poll(func(string) bool { return true })
		return stale.Holders()["app"] > 0
	}
}

func TestLockedOutProcessIsReportedUntilItDisconnects(t *testing.T) {
	t.Parallel()
	for _, script := range []string{`rm $1-wal`, `: >$1-wal`, `rm $1-wal $1-shm`, `mv $1-shm $1-old`, `rm $1-wal $1-shm; mv $2 $1`} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			old, next, app, stop := followed(t)
			stop()
			lockedOut := old.watchStaleIndexes()
			old.spoil(script)
			testenv.Must(t, old.d.Fence(t.Context()))
			line := timelineOf(old.d.TXLog.Last("app"))
			defer next.lead(2)()
			dbtest.SQLite(t, next.path, "INSERT INTO t VALUES(4)")
			old.follow(next, 2, line, next.reach(5))

			dbtest.NewApplication(t, old.path).Run("SELECT count(*) FROM t;") // a new connection must not count
			if !lockedOut() {
				t.Error("the old connection is not reported")
			}
			app.Quit()
			testenv.Eventually(t, "the report ends", func() bool { return !lockedOut() })
		})
	}
}

func TestEndOfWatchKeepsThisProcessLocks(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	app.Quit()
	lockedOut := s.watchStaleIndexes()
	s.spoil(`rm $1-wal`)
	testenv.Must(t, s.d.Fence(t.Context()))
	if lockedOut() {
		t.Error("the node reports its own lock")
	}
	const unusedByte = 1000
	shm := s.d.File.Shm()
	testenv.Must(t, unix.FcntlFlock(shm.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: unusedByte, Len: 1}))
	s.d.StaleIndexes.Close()
	if _, held, err := sqlitefile.Holder(shm, unusedByte); !held {
		t.Errorf("this process has lost its POSIX lock on the -shm (error: %v)", err)
	}
}
