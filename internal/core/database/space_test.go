package database

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A new replica needs room only at its own path, and a download that cannot fit does not start.
func TestDownloadNeedsRoomOnlyBesideTheDatabase(t *testing.T) {
	t.Parallel()
	primary, _, app, _ := followed(t)
	app.Run("CREATE TABLE big AS SELECT zeroblob(5000000);")
	primary.reach(5)
	s := newTestNode(t)
	testenv.Tmpfs(t, s.d.Dir, 2<<20)
	testenv.Must(t, s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()))
	dbtest.WantRows(t, s.path, "1 2 3")
	if _, err := os.Stat(s.d.DownloadDir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the download remains: %v", err)
	}
	s.close()

	small, _, _ := onSmallDisk(t)
	err := small.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf())
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "needs 6 MB, but has 3 MB") {
		t.Errorf("copy onto a small disk: %v", err)
	}
}

// Without room for quarantine, a node keeps its own commits and says what it needs, even as a read replica.
func TestQuarantineWaitsForRoom(t *testing.T) {
	t.Parallel()
	old, next, _ := promoted(t)
	old.d.ReadReplica = true
	dir := testenv.Tmpfs(t, old.d.Quarantine.Path, 4096)
	old.following(next, 2, timelineOf(old.at(3)), func(*Follower) {
		old.until("stall", func() bool { return old.d.Stalled() && strings.Contains(old.status().Error, "needs 2 MB") })
		dbtest.WantRows(t, old.path, "1 2 3 4 5")
		dbtest.Run(t, "mount", "-o", "remount,size=4m", dir)
		old.until("resume", func() bool { return !old.d.Stalled() })
	})
	_, copied := old.quarantineEntry()
	dbtest.WantRows(t, copied, "1 2 3 4 5")
}

func TestOnlyAReadReplicaDropsReceivedCommits(t *testing.T) {
	t.Parallel()
	for _, readReplica := range []bool{false, true} {
		t.Run(fmt.Sprint(readReplica), func(t *testing.T) {
			primary, s, app, _ := followed(t)
			cut := s.d.TXLog.Last("app")
			app.Insert(4)
			s.follow(primary, 1, timelineOf(), primary.reach(5))
			s.d.ReadReplica = readReplica
			testenv.Tmpfs(t, s.d.Quarantine.Path, 4096)
			_, err := s.settle(timelineOf(cut), false)
			if dropped := s.d.TXLog.Last("app") == cut; dropped != readReplica || (err == nil) != readReplica {
				t.Errorf("dropped: %t, error: %v", dropped, err)
			}
		})
	}
}
