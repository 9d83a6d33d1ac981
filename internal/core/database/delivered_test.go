package database

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A primary dies while its data directory stalls, so its log lacks two commits that it has sent.
func TestDeliveredCommitsAreNotQuarantined(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		unsent string
		differ walstream.Checksum
		want   int
	}{
		"all delivered":              {},
		"one unsent":                 {unsent: "INSERT INTO t VALUES(4);", want: 1},
		"two unsent that cancel out": {unsent: "UPDATE t SET a=9 WHERE a=3; UPDATE t SET a=3 WHERE a=9;", want: 2},
		"other content":              {differ: 1, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, stalled := newTestNode(t), t.TempDir()
			log, state := filepath.Join(s.dir, "log"), filepath.Join(s.dir, "state")
			dbtest.CreateTable(t, s.path)
			app, reader := dbtest.NewApplication(t, s.path), dbtest.NewApplication(t, s.path)
			reader.Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
			stop := s.lead(1)
			app.Insert(1)
			s.reach(2)
			dbtest.Run(t, "cp", "-a", state, log, stalled)
			app.Insert(2)
			app.Insert(3)
			s.reach(4)
			sent := s.d.TXLog.Last("app")
			sent.Checksum ^= c.differ
			stop()
			s.close()
			app.Run(c.unsent)
			reader.Run("COMMIT;")
			for _, dir := range []string{log, state} {
				testenv.Must(t, os.RemoveAll(dir))
				testenv.Must(t, os.Rename(filepath.Join(stalled, filepath.Base(dir)), dir))
			}
			s.open()
			_, err := s.settle(timelineOf(sent), false)
			testenv.Must(t, err)
			if got, err := s.d.Quarantine.Commits(); err != nil || got["app"] != c.want {
				t.Errorf("%d commits are quarantined, want %d: %v", got["app"], c.want, err)
			}
		})
	}
}
