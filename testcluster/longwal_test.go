package testcluster_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	beginRead = "BEGIN; SELECT count(*) FROM sqlite_schema"
	// growWAL adds about a megabyte to the WAL, and a few pages to the database.
	growWAL = `CREATE TABLE IF NOT EXISTS blobs(id INTEGER PRIMARY KEY, v);
		REPLACE INTO blobs VALUES (0, randomblob(1000000)), (NULL, randomblob(8000))`
)

// overlapReads keeps a short read transaction open on n at all times, until stop is called.
func (w *world) overlapReads(n *testcluster.Node) (stop func()) {
	readers := []*app.Conn{w.openDB(n), w.openDB(n)}
	testenv.Must(w.t, readers[1].Exec(beginRead))
	ctx, cancel := context.WithCancel(w.ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		for i := 0; backoff.Sleep(ctx, 100*time.Millisecond); i++ {
			err := readers[i%2].Exec(beginRead)
			if err == nil {
				err = readers[(i+1)%2].Exec("COMMIT")
			}
			if err != nil {
				w.t.Errorf("read: %v", err)
				return
			}
		}
	})
	return func() {
		cancel()
		reading.Wait()
	}
}

func TestCheckpointRecipeEmptiesTheWALDuringOverlappingReads(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Size: 2, Nonvoters: true, Args: calm})
	primary := w.Nodes[0]
	path := primary.DB(testcluster.DatabaseName)
	recipe := w.snippet("recipes.md", "shell", 1)
	recipe.replace("/srv/app/app.db", path, 1)
	defer w.overlapReads(primary)()
	writer := w.openDB(primary)
	w.waitUntil("a complete checkpoint", func() bool {
		testenv.Must(t, writer.Exec(growWAL))
		return w.runShell(recipe.text) == "0|0|0\n"
	})
	if info, err := os.Stat(path + "-wal"); err != nil || info.Size() > 100<<10 {
		t.Errorf("the WAL after the checkpoint is %+v (%v), want it without the commits", info, err)
	}
	testenv.Must(t, writer.Exec(growWAL))
	_, err := w.Compare(w.ctx)
	testenv.Must(t, err)
}

// The steps are those of "If the WAL fills a follower's disk" in docs/reference/disks.md.
func TestFollowerRecoversFromAWALThatFillsItsVolume(t *testing.T) {
	testenv.Extended(t, "fills a volume in two clusters")
	t.Parallel()
	for name, repair := range map[string]func(*world, *testcluster.Node){
		"enlarge the volume": func(w *world, n *testcluster.Node) { testenv.Must(w.t, w.DatabaseDisk(n).Resize(smallBytes)) },
		"move the files": func(w *world, n *testcluster.Node) {
			testenv.Must(w.t, n.Terminate(time.Minute))
			w.runShell(`cd "$1"; mv app.db app.db-wal app.db-shm "$2"`, filepath.Dir(n.DB(testcluster.DatabaseName)), w.t.TempDir())
			testenv.Must(w.t, w.StartNode(n))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := started(t, time.Minute, testcluster.Options{Small: smallBytes, Args: calm})
			follower := w.follower()
			testenv.Must(t, w.DatabaseDisk(follower).Resize(12<<20))
			report, writer := w.openDB(follower), w.openDB(w.primary())
			testenv.Must(t, report.Exec(beginRead))
			for full := false; !full; {
				testenv.Must(t, writer.Exec(growWAL))
				written := w.status(w.primary()).Database(testcluster.DatabaseName).TXID
				w.waitUntil("an applied commit or a full volume", func() bool {
					db := w.status(follower).Database(testcluster.DatabaseName)
					full = strings.Contains(db.Error, noSpace)
					return full || db.TXID >= written
				})
			}
			testenv.Must(t, report.Close())
			repair(w, follower)
			testenv.Must(t, w.WaitSettled(w.ctx))
			_, err := w.Compare(w.ctx)
			testenv.Must(t, err)
		})
	}
}
