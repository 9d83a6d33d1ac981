package apply_test

import (
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// syncCounter counts the fsyncs of one file.
type syncCounter struct{ atomic.Int32 }

func (c *syncCounter) Syncing(*os.File) { c.Add(1) }

func (*syncCounter) BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id)
}

var syncCounters sync.Map // by path

func init() {
	vdisk.Of = func(path string) vdisk.Disk {
		if c, ok := syncCounters.Load(path); ok {
			return c.(*syncCounter)
		}
		return nil
	}
}

// A client can checkpoint without an fsync. The WAL then holds the only durable copy of its frames.
func TestWALRestartsOnlyAfterTheDatabaseIsSynced(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	s, first := newSource(t, 1024, "create table t(k)")
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.CheckpointFrames = 2 })
	for range 20 { // a short WAL would wait for the file's verification
		c.mustApply(t, s.step(t, "insert into t values(1)"))
	}
	out, err := exec.Command("sqlite3", c.db.Path(), "PRAGMA synchronous=OFF; PRAGMA wal_checkpoint(PASSIVE)").CombinedOutput()
	if stats := c.Stats(); err != nil || stats.Frames == 0 || stats.Copied != stats.Frames {
		t.Fatalf("checkpoint: %v, %s, %+v", err, out, stats)
	}
	var syncs syncCounter
	syncCounters.Store(c.db.Path(), &syncs)
	c.run(t)
	testenv.Eventually(t, "the WAL is empty", func() bool { return c.Stats().Frames == 0 })
	if syncs.Load() == 0 {
		t.Error("the WAL has restarted, and the database file was never synced")
	}
}
