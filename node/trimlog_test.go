package node

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/space"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestLogKeepsWhatIsNeeded(t *testing.T) {
	for _, c := range []struct {
		exceeded, urgent bool
		shared, want     walstream.TXID
	}{{false, false, 9, 0}, {true, false, 3, 3}, {true, false, 9, 5}, {true, true, 3, 5}, {true, true, 9, 5}} {
		if got := (logNeeds{dbtest.At(1, 5), c.shared}).keepAfter(c.exceeded, c.urgent); got.TXID != c.want {
			t.Errorf("%+v: keeps everything after %s", c, got)
		}
	}
}

// With the default --log-bytes, more commits than the disk can hold leave a part of it free.
func TestLogDoesNotFillASmallDisk(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	data, path := testenv.Tmpfs(t, t.TempDir(), size), filepath.Join(t.TempDir(), "app.db")
	dbtest.SQLite(t, path, "CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
	r := start(t, Config{Name: "n1", DataDir: data, Databases: []Database{{Path: path}}})
	testenv.Eventually(t, "ready", func() bool { n := r.node.Load(); return n != nil && n.Ready() == nil })
	n, app := r.node.Load(), dbtest.NewApplication(t, path)
	for range 40 {
		app.Run("REPLACE INTO t VALUES(1, randomblob(500000));")
		_, err := n.databases.Known("app").Flush(t.Context())
		dbtest.Must(t, err)
		testenv.Eventually(t, "the log is trimmed", func() bool {
			n.trimLog(t.Context())
			free, _ := space.Free(data)
			return free > size/8
		})
	}
}
