package testcluster_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// damages lists ways to corrupt a database file under a running node. Each entry's do function returns a
// command line that damages the file at path.
var damages = []struct {
	name string
	do   func(path string) []string
}{
	{"a page is zeros", func(path string) []string {
		return []string{"dd", "if=/dev/zero", "of=" + path, "bs=4096", "seek=2", "count=1", "conv=notrunc", "status=none"}
	}},
	{"a byte is another one", func(path string) []string {
		return []string{"python3", "-c", "import sys\nf=open(sys.argv[1],'r+b');f.seek(3*4096+2000);b=f.read(1);f.seek(3*4096+2000);f.write(bytes([b[0]^0x40]))", path}
	}},
	{"the end is gone", func(path string) []string {
		return []string{"truncate", "-s", "8192", path}
	}},
	{"the mark is gone and a counter is another one", func(path string) []string {
		return []string{"python3", "-c", "import sys\nf=open(sys.argv[1],'r+b');f.seek(18);f.write(bytes([2]));f.seek(60);f.write(b'evil')", path}
	}},
}

// checkpoint copies all of n's WAL into its database file, so that WAL frames cannot mask damage to the
// file.
func (w *world) checkpoint(n *testcluster.Node) {
	w.t.Helper()
	testenv.Tool(w.t, "sqlite3")
	db := n.DB(testcluster.DatabaseName)
	for {
		out, err := exec.CommandContext(w.ctx, "sqlite3", "-cmd", ".timeout 5000", db, "PRAGMA wal_checkpoint(PASSIVE)").CombinedOutput()
		var log, done int
		var busy int
		if _, serr := fmt.Sscanf(strings.TrimSpace(string(out)), "%d|%d|%d", &busy, &log, &done); err == nil && serr == nil && busy == 0 && log == done {
			return
		}
		if w.ctx.Err() != nil {
			w.t.Fatalf("checkpoint %s: %v: %s", db, err, out)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// runVerify runs "lsnode verify" on the primary. It retries if the output suggests that the primary changed
// during the command, which leaves the result missing or unknown.
func (w *world) runVerify(args ...string) (string, error) {
	w.t.Helper()
	for {
		out, err := w.primary().Run(w.ctx, "verify", append([]string{testcluster.DatabaseName, "--timeout", "1m"}, args...)...)
		if err == nil || w.ctx.Err() != nil {
			return out, err
		}
		givesWay := func(output string) bool { return strings.Contains(err.Error()+out, output) }
		if !slices.ContainsFunc([]string{"not the primary", "has no primary", "the term has ended", "unknown: "}, givesWay) {
			return out, err
		}
	}
}

// accountReader continuously reads the account table on one node. The table is on database page 2, which
// the tests never corrupt.
type accountReader struct {
	w    *world
	read chan struct{} // unbuffered; signals a completed read to waitReads; closed when the reader exits
	end  func()
}

// startAccountReader reads on n continuously, reconnecting periodically. A read error or a wrong sum of
// balances fails the test.
func (w *world) startAccountReader(n *testcluster.Node) *accountReader {
	w.t.Helper()
	ctx, stop := context.WithCancel(w.ctx)
	l := &accountReader{w: w, read: make(chan struct{})}
	var wg sync.WaitGroup
	l.end = func() { stop(); wg.Wait() }
	w.t.Cleanup(l.end)
	wg.Go(func() {
		defer close(l.read)
		for ctx.Err() == nil {
			if err := l.readBatch(ctx, n); err != nil {
				w.t.Errorf("read on %s: %v", n.Name, err)
				return
			}
		}
	})
	return l
}

// readBatch opens a connection and checks the sum of balances 100 times.
func (l *accountReader) readBatch(ctx context.Context, n *testcluster.Node) (err error) {
	// Every other client locks the file briefly when it closes its connection.
	c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	for range 100 {
		var sum int64
		if err := c.Row("SELECT sum(balance) FROM account", &sum); err != nil {
			return err
		}
		if want := l.w.Accounts * app.Opening; sum != want {
			return fmt.Errorf("the accounts hold %d together, not %d", sum, want)
		}
		select {
		case l.read <- struct{}{}:
		case <-pace.C:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// waitReads waits for five more reads to complete.
func (l *accountReader) waitReads() {
	l.w.t.Helper()
	for range 5 {
		if _, ok := <-l.read; !ok {
			l.w.t.Fatal("the reader has stopped")
		}
	}
}

// TestDamageIsRepaired checks that damage to the primary's or a follower's file is detected and repaired. A
// reader of an undamaged table must keep working throughout.
func TestDamageIsRepaired(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "repeats the repair tests of package node with real processes")
	testenv.Tool(t, "sqlite3", "python3")
	w := started(t, 3*time.Minute, testcluster.Options{Args: append([]string{"--audit-interval", "0"}, calm...)})
	bank := w.writer(w.primary(), "bank", "--count", "50")
	_, err := bank.Wait()
	testenv.Must(w.t, err)
	_, err = w.WaitEqual(w.ctx, testcluster.DatabaseName)
	testenv.Must(w.t, err)
	if out, err := w.runVerify("--deep"); err != nil {
		t.Fatalf("before any damage: %v: %s", err, out)
	}
	for _, n := range []*testcluster.Node{w.Nodes[1], w.Nodes[0]} {
		reader := w.startAccountReader(n)
		for i, damage := range damages {
			if n == w.primary() && i == 3 {
				// This kind of damage clears the read-only flag in the database header. The target is the
				// primary, whose file does not have that flag set, so skip it.
				continue
			}
			w.checkpoint(n)
			// The node may repair the damage before "lsnode verify" runs, leaving that command nothing to
			// report. So also count the log messages about damage.
			seen := func() (count int) {
				log := n.LogTail(1 << 30)
				for _, output := range []string{"damage is repaired", "it was overwritten", "pages were modified outside SQLite",
					"written to outside SQLite", "is not fenced; comparing it"} {
					count += strings.Count(log, output)
				}
				return count
			}
			before := seen()
			argv := damage.do(n.DB(testcluster.DatabaseName))
			if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
				t.Fatal(err, string(out))
			}
			out, err := w.runVerify("--deep")
			for err == nil && seen() == before {
				if w.ctx.Err() != nil {
					t.Fatalf("%s on %s is not found: %s", damage.name, n.Name, out)
				}
				time.Sleep(50 * time.Millisecond)
			}
			if err != nil && !strings.Contains(out, "damaged, repaired") {
				t.Fatalf("%s on %s: %v: %s", damage.name, n.Name, err, out)
			}
			if out, err := w.runVerify("--deep"); err != nil {
				t.Errorf("after the repair on %s of %s: %v: %s", n.Name, damage.name, err, out)
			}
			if n != w.primary() {
				checkReadOnly(t, n)
			}
			reader.waitReads()
		}
		reader.end()
	}
	w.checkReseed(w.follower())
	bank = w.writer(w.primary(), "bank", "--count", "20")
	_, err = bank.Wait()
	testenv.Must(w.t, err)
	t.Logf("%+v", w.verify())
}

// follower returns a node that is not the primary.
func (w *world) follower() *testcluster.Node {
	w.t.Helper()
	if w.Nodes[1] == w.primary() {
		return w.Nodes[0]
	}
	return w.Nodes[1]
}

// checkReseed damages a follower's file and checks that "lsnode reseed" repairs it. It also checks that
// reseeding the primary is refused.
func (w *world) checkReseed(follower *testcluster.Node) {
	w.t.Helper()
	w.checkpoint(follower)
	argv := damages[1].do(follower.DB(testcluster.DatabaseName))
	testenv.Must(w.t, exec.Command(argv[0], argv[1:]...).Run())
	_, err := w.primary().Run(w.ctx, "reseed", follower.Name)
	testenv.Must(w.t, err)
	if out, err := w.runVerify("--deep"); err != nil {
		w.t.Errorf("after it was reseeded: %v: %s", err, out)
	}
	if out, err := w.primary().Run(w.ctx, "reseed", w.primary().Name); err == nil {
		w.t.Errorf("the primary was reseeded: %s", out)
	}
}

// TestAuditRepairs checks that the periodic verification of page checksums (--audit-interval) finds and repairs
// a damaged database file automatically.
func TestAuditRepairs(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "keeps a cluster under load")
	testenv.Tool(t, "sqlite3", "python3")
	w := started(t, 2*time.Minute, testcluster.Options{Args: append([]string{"--audit-interval", "1s"}, calm...)})
	bank := w.writer(w.primary(), "bank", "--count", "50")
	_, err := bank.Wait()
	testenv.Must(w.t, err)
	_, err = w.WaitEqual(w.ctx, testcluster.DatabaseName)
	testenv.Must(w.t, err)
	for _, n := range []*testcluster.Node{w.Nodes[1], w.Nodes[0]} {
		path := n.DB(testcluster.DatabaseName)
		logged := func(message string) bool { return strings.Contains(n.LogTail(1<<20), message) }
		// A node also notices foreign writes to its file. If that check repairs the damage before the audit, try again.
		for !logged("damage found") {
			w.checkpoint(n)
			argv := damages[0].do(path)
			if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
				t.Fatal(err, string(out))
			}
			w.waitUntil("an intact file on "+n.Name, func() bool {
				out, _ := exec.Command("sqlite3", "-readonly", path, "PRAGMA quick_check").Output()
				return string(out) == "ok\n"
			})
			_, err = w.WaitEqual(w.ctx, testcluster.DatabaseName)
			testenv.Must(w.t, err)
		}
		w.waitUntil("the audit's result on "+n.Name, func() bool { return logged("damage is repaired") })
	}
	if out, err := w.runVerify("--deep"); err != nil {
		t.Errorf("afterwards: %v: %s", err, out)
	}
	t.Logf("%+v", w.verify())
}
