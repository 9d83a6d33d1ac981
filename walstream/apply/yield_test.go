package apply_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/walstream/apply"
)

// patientCheckpoint runs a checkpoint in the sqlite3 shell with a busy timeout that outlasts any load.
func patientCheckpoint(t *testing.T, path, mode string) string {
	t.Helper()
	return shell(t, path, "pragma busy_timeout=30000; pragma synchronous=off; pragma wal_checkpoint("+mode+")")
}

// A blocking checkpoint by a client succeeds on a fenced replica, which stays read-only and keeps replicating.
func TestClientCheckpointCompletes(t *testing.T) {
	t.Parallel()
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	var logSynced atomic.Bool
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) {
		c.IdleAfter = 1 << 50
		c.SyncLog = func(context.Context) error { logSynced.Store(true); return nil }
	})
	c.Settle(c.Applied())
	c.run(t)
	for _, mode := range []string{"full", "restart", "truncate"} {
		c.mustApply(t, s.step(t, transfer(rng)))
		logSynced.Store(false)
		if out := patientCheckpoint(t, c.path, mode); !strings.Contains(out, "\n0|") {
			t.Fatalf("a %s checkpoint returned %q", mode, out)
		}
		if !logSynced.Load() {
			t.Errorf("a %s checkpoint ran before the log was synced", mode)
		}
	}
	if info, err := os.Stat(c.path + "-wal"); err != nil || info.Size() != 0 {
		t.Errorf("the WAL was not truncated: %v, %v", info, err)
	}
	// Another process must copy the file, because closing it here would drop this process's locks.
	if out, err := exec.Command("cp", c.path, c.path+".copy").CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
	assertSameRows(t, s, c.path+".copy", "select * from entry")

	c.mustApply(t, s.step(t, transfer(rng)))
	assertSameRows(t, s, c.path, "select * from entry")
	if out, err := tryShell(c.path, "delete from entry"); err == nil || !c.Fenced() || c.Doubt() != apply.DoubtNothing {
		t.Errorf("after the checkpoints, a write returned %q, %v; fenced %t, doubt %d", out, err, c.Fenced(), c.Doubt())
	}
}

// A checkpoint that would wait for a reader does not get the write lock, so replication continues.
func TestClientCheckpointBehindReaderDoesNotStallReplication(t *testing.T) {
	t.Parallel()
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.IdleAfter = 1 << 50 })
	c.run(t)
	c.mustApply(t, s.step(t, transfer(rng)))
	reader := holdRead(t, c.path)
	c.mustApply(t, s.step(t, transfer(rng)))
	// The timeout spans several of the replica's checks.
	if out := shell(t, c.path, "pragma busy_timeout=1500; pragma wal_checkpoint(truncate)"); !strings.Contains(out, "\n1|") {
		t.Errorf("the checkpoint returned %q despite the reader", out)
	}
	if paused := c.Stats().Paused; paused != 0 {
		t.Errorf("replication was paused for %v", paused)
	}
	reader.stop(t)
	if out := patientCheckpoint(t, c.path, "truncate"); !strings.HasSuffix(out, "\n0|0|0") {
		t.Errorf("without the reader, the checkpoint returned %q", out)
	}
	c.mustApply(t, s.step(t, transfer(rng)))
	assertSameRows(t, s, c.path, "select * from entry")
}

// A reader that starts while the write lock is lent does not make the checkpoint keep that lock.
func TestReaderDuringClientCheckpointDoesNotStallReplication(t *testing.T) {
	t.Parallel()
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.IdleAfter = 1 << 50 })
	c.run(t)
	for range 3 { // The reader can miss the moment.
		c.mustApply(t, s.step(t, transfer(rng)))
		reader := start(t, "late reader", python(t, `
import fcntl, select, sqlite3, struct, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute('select seq from meta').fetchall()
shm = open(sys.argv[1] + '-shm', 'r+b')
write_lock = struct.pack('hhqqi', fcntl.F_WRLCK, 0, 120, 1, 0)
print('ready', flush=True)
while not select.select([sys.stdin], [], [], 0.0005)[0]:
    if struct.unpack_from('h', fcntl.fcntl(shm, fcntl.F_GETLK, write_lock))[0] == fcntl.F_UNLCK:
        db.execute('begin')
        db.execute('select seq from meta').fetchone()
        break
sys.stdin.read()
`, c.path))
		if out := patientCheckpoint(t, c.path, "truncate"); !strings.HasSuffix(out, "\n0|0|0") {
			t.Fatalf("the checkpoint returned %q", out)
		}
		c.mustApply(t, s.step(t, transfer(rng)))
		reader.stop(t)
	}
	assertSameRows(t, s, c.path, "select * from entry")
}
