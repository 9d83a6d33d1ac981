package apply_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

const accounts = 200

// ledgerTables is the schema of a test application with invariants that readers can check: the total
// balance is constant, and there is one entry per transfer.
var ledgerTables = []string{
	"create table meta(seq integer)", "insert into meta values(0)",
	"create table entry(seq integer primary key, a, b, amount, note)",
	"create table account(id integer primary key, balance integer, note)",
	fmt.Sprintf("with recursive n(i) as (select 1 union all select i+1 from n where i<%d) insert into account select i, 100, '' from n", accounts),
}

// transfer returns the SQL for one random transfer. About one in 500 writes a large blob.
func transfer(rng *rand.Rand) string {
	a, b, amount := rng.IntN(accounts)+1, rng.IntN(accounts)+1, rng.IntN(50)
	note := fmt.Sprintf("hex(randomblob(%d))", rng.IntN(60))
	if rng.IntN(500) == 0 {
		note = fmt.Sprintf("zeroblob(%d)", 100000+rng.IntN(400000))
	}
	return fmt.Sprintf(`begin; update account set balance=balance-%[3]d, note=%[4]s where id=%[1]d;
		update account set balance=balance+%[3]d where id=%[2]d;
		update meta set seq=seq+1; insert into entry select seq, %[1]d, %[2]d, %[3]d, '' from meta; commit`, a, b, amount, note)
}

func long() bool { return os.Getenv("LSNODE_LONG") != "" }

func seeded(t testing.TB) *rand.Rand {
	seed := testenv.Seed(t)
	return rand.New(rand.NewPCG(seed, 1))
}

// Several kinds of readers in other processes see consistent data while thousands of transactions are
// applied across many WAL restarts.
func TestReaders(t *testing.T) {
	rng := seeded(t)
	steps := 4000
	if long() {
		steps = 150000
	} else if testenv.Quick() {
		steps = 1000
	}
	s, first := newSource(t, 1024, ledgerTables...)
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.CheckpointFrames = 50 })
	c.run(t)
	readers := []*process{
		role(t, "reader", c.path, "keep"), role(t, "reader", c.path, "mmap"), role(t, "reader", c.path, "reopen"),
		start(t, "python", python(t, pythonReader, c.path)),
	}
	shells := repeat(c.path, `select sum(balance)=count(*)*100, (select count(*) from entry)=(select seq from meta) from account;
		pragma integrity_check`, "2000", 20*time.Millisecond, func(out string, err error) bool { return err == nil && out == "1|1\nok" })
	// Run checkpoints from another process, with fsync disabled. They must not harm the replica.
	checkpoints := repeat(c.path, `pragma synchronous=off; pragma wal_checkpoint(truncate); pragma wal_checkpoint(restart);
		pragma wal_checkpoint(full); pragma wal_checkpoint(passive)`, "30", 200*time.Millisecond, func(out string, err error) bool {
		if err != nil {
			return strings.Contains(out, "database is locked") // the shell could not even open the database
		}
		return strings.Count(out, "|") == 8 // three numbers from each checkpoint
	})
	// Busy readers make WAL restarts rare, so run up to 20 times longer to see three restarts.
	for i := 0; i < steps || i < 20*steps && c.Stats().Restarts < 3; i++ {
		txn := s.step(t, transfer(rng))
		if i%1000 == 500 {
			txn = mustCoalesce(t, txn, s.step(t, "vacuum"))
		}
		c.mustApply(t, txn)
	}
	for _, r := range readers {
		t.Log(r.name, r.stop(t))
	}
	n, err := shells()
	if err != nil || n == 0 {
		t.Fatalf("sqlite3 shell after %d reads: %v", n, err)
	}
	if n, err := checkpoints(); err != nil || n == 0 {
		t.Fatalf("sqlite3 shell after %d checkpoints: %v", n, err)
	}
	stats := c.Stats()
	t.Logf("%d reads of the shell; %+v", n, stats)
	if stats.Restarts < 3 {
		t.Errorf("the WAL restarted %d times only", stats.Restarts)
	}
	assertSameRows(t, s, c.path, "select * from entry", "select * from account", "select * from meta")
}

func mustCoalesce(t testing.TB, txns ...*walstream.Txn) *walstream.Txn {
	t.Helper()
	txn, err := apply.Coalesce(seq(txns...), 0)
	if err != nil {
		t.Fatal(err)
	}
	return txn
}

// repeat runs script in the sqlite3 shell in a loop and checks its output, until stop is called. A busy
// timeout is needed because SQLite may otherwise fail to open a database while another connection is
// closing.
func repeat(path, script, timeout string, gap time.Duration, right func(string, error) bool) (stop func() (int, error)) {
	ctx, cancel := context.WithCancel(context.Background())
	type result struct {
		n   int
		err error
	}
	done := make(chan result)
	go func() {
		var r result
		for ctx.Err() == nil && r.err == nil {
			out, err := exec.Command("sqlite3", "-cmd", ".timeout "+timeout, path, script).CombinedOutput()
			if !right(strings.TrimSpace(string(out)), err) {
				r.err = fmt.Errorf("%q: %q, %v", script, out, err)
			}
			r.n++
			select {
			case <-ctx.Done():
			case <-time.After(gap):
			}
		}
		done <- r
	}()
	return func() (int, error) {
		cancel()
		r := <-done
		return r.n, r.err
	}
}

// A long-running reader neither blocks replication nor loses its snapshot. The WAL shrinks again after it
// finishes.
func TestLongReader(t *testing.T) {
	testenv.Extended(t, "is slow")
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.CheckpointFrames = 100 })
	c.run(t)
	c.mustApply(t, s.step(t, transfer(rng)))
	reader := holdRead(t, c.path)
	before := c.Stats().Restarts
	var slowest time.Duration
	for range 1000 {
		txn := s.step(t, transfer(rng))
		begin := time.Now()
		c.mustApply(t, txn)
		slowest = max(slowest, time.Since(begin))
	}
	t.Logf("slowest apply beside a long reader: %s", slowest)
	if got := shell(t, c.path, "select seq from meta"); got != "1001" {
		t.Fatalf("others see %s", got)
	}
	testenv.Eventually(t, "a checkpoint was kept from restarting the WAL", func() bool { return c.Stats().Kept > 0 })
	if got := c.Stats(); got.Restarts != before || got.KeptSince.IsZero() || got.Frames < 1000 {
		t.Fatalf("a reader holds the WAL: %+v", got)
	}
	if got := reader.stop(t); got != "1" {
		t.Fatalf("the long reader sees %s", got)
	}
	testenv.Eventually(t, "the WAL is short again", func() bool {
		n, err := c.db.WALBytes()
		return err == nil && n <= 8*100*1100 && c.Stats().Frames == 0
	})
	assertSameRows(t, s, c.path, "select * from entry", "select * from account")
}

// holdRead starts a process that keeps a read transaction open until its stdin is closed. The process then
// prints the counter in the table "meta", as that transaction sees it.
func holdRead(t testing.TB, path string) *process {
	return start(t, "long reader", python(t, `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute('begin')
db.execute('select seq from meta').fetchone()
print('reading', flush=True)
sys.stdin.read()
print(db.execute('select seq from meta').fetchone()[0])
assert db.execute('pragma integrity_check').fetchone()[0] == 'ok'
`, path))
}

// python returns a command that runs script with Python's own SQLite library, or skips the test if Python
// is missing.
func python(t testing.TB, script string, args ...string) *exec.Cmd {
	testenv.Tool(t, "python3")
	return exec.Command("python3", append([]string{"-c", script}, args...)...)
}

// The WAL still restarts while readers overlap continuously, even if each read lasts longer than the
// default MaxPause.
func TestOverlappingReaders(t *testing.T) {
	testenv.Extended(t, "keeps four reader processes busy")
	for mode, restarts := range map[string]uint64{"busy": 5, "linger": 2} {
		t.Run(mode, func(t *testing.T) { testOverlappingReaders(t, mode, restarts) })
	}
}

func testOverlappingReaders(t *testing.T, mode string, restarts uint64) {
	rng := seeded(t)
	s, first := newSource(t, 1024, ledgerTables...)
	c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) { c.CheckpointFrames = 25 })
	c.run(t)
	var readers []*process
	for range 4 {
		readers = append(readers, role(t, "reader", c.path, mode))
	}
	testenv.Eventually(t, fmt.Sprintf("the WAL restarts %d times beside overlapping readers", restarts), func() bool {
		c.mustApply(t, s.step(t, transfer(rng)))
		return c.Stats().Restarts >= restarts
	})
	for _, r := range readers {
		r.stop(t)
	}
	stats := c.Stats()
	t.Logf("%s: %+v", c.Applied().TXID, stats)
	assertSameRows(t, s, c.path, "select * from entry", "select * from account")
}

// A user who can read the replica but cannot write its -shm file can query it, even before the first
// checkpoint.
func TestReaderWithoutRightsToIndex(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root can read as another user")
	}
	s, first := newSource(t, 4096, "create table t(a)")
	c := open(t, create(t, testenv.PublicDir(t), first), func(*apply.Config) {})
	c.mustApply(t, s.step(t, "insert into t values(1)"))
	for _, suffix := range []string{"", "-wal", "-shm"} { // whatever the umask
		if err := os.Chmod(c.path+suffix, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("sqlite3", "-readonly", c.path, "select count(*) from t")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534, NoSetGroups: true}}
	if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "1" {
		t.Errorf("another user reads %q, %v", out, err)
	}
}
