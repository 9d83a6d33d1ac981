package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A log that slightly exceeds its share of a small disk retains the commits that the archive lacks.
func TestTrimRetainsUnarchivedCommits(t *testing.T) {
	t.Parallel()
	const size = 32 << 20
	data, path := testenv.Tmpfs(t, t.TempDir(), size), filepath.Join(t.TempDir(), "app.db")
	archive := filepath.Join(t.TempDir(), "archive")
	dbtest.SQLite(t, path, "CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
	r := start(t, Config{Name: "n1", DataDir: data, Databases: []Database{{Path: path}}, Archive: "file://" + archive})
	testenv.Eventually(t, "the first upload", func() bool { n := r.node.Load(); return n != nil && len(n.cluster.State().Archive["app"]) > 0 })
	testenv.Must(t, os.Rename(archive, archive+".away"))
	n, app := r.node.Load(), dbtest.NewApplication(t, path)
	before := n.shared.TXLog.Last("app")
	for range 38 { // about 60% of the disk
		app.Run("REPLACE INTO t VALUES(1, randomblob(500000));")
		_, err := n.Sync(t.Context(), "app")
		testenv.Must(t, err)
	}
	n.upkeep.trimLog(t.Context())
	if first := n.shared.TXLog.First("app"); first.Compare(before) > 0 {
		t.Errorf("the log starts at %s, but the archive ends at or before %s", first, before)
	}
	// On a busy machine, the upload takes longer than a stop allows.
	testenv.Must(t, os.Rename(archive+".away", archive))
	testenv.Succeeds(t, "the upload of the retained commits", func() error { return n.Archived(t.Context(), "app") })
}
