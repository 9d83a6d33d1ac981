package testcluster_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestReadersSeeWholeTransactions checks that readers in other processes, with several SQLite versions, see
// only complete transactions and never an older state. A long-running read transaction must not block
// replication, and the WAL must shrink after it ends.
func TestReadersSeeWholeTransactions(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3", "python3")
	w := started(t, time.Duration(pick(3, 30))*time.Minute, testcluster.Options{Nonvoters: true})
	first, follower, other := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	const earlier = 1
	w.commitAndWait(earlier)

	readers := []*app.Child{
		w.app(follower, "reader", "--client", "go"), w.app(follower, "reader", "--client", "shell"),
		w.app(other, "reader", "--client", "python"), w.app(other, "reader", "--client", "go", "--fresh", "1"),
	}
	hold := w.app(follower, "hold")
	w.waitMore(hold, 1)

	count, grow := pick(600, 5000), 0
	if long() {
		grow = 1<<30 + 200<<20
	}
	mixed := w.writer(first, "mixed", "--count", fmt.Sprint(count), "--blob", fmt.Sprint(pick(20, 50)<<20), "--grow-to", fmt.Sprint(grow))
	done, err := mixed.Wait()
	testenv.Must(w.t, err)
	for _, r := range readers {
		w.waitReport(r, "the last commit", func(r app.Report) bool { return r.Seq >= earlier+done.Seq })
		w.waitMore(r, 10)
	}
	w.finish(readers...)
	long := walSize(t, follower)

	w.finish(hold)
	bank := w.writer(first, "bank", "--rate", "200")
	defer bank.Kill()
	for walSize(t, follower) > 16<<20 {
		select {
		case <-w.ctx.Done():
			t.Fatalf("the WAL has %d bytes, it had %d while the reader was there", walSize(t, follower), long)
		case <-time.After(20 * time.Millisecond):
		}
	}
	t.Logf("WAL: %d bytes with the long reader, %d after it; the primary's has %d", long, walSize(t, follower), walSize(t, first))
	w.finish(bank)
	t.Logf("%+v", w.verify())
}

// walSize returns the size of n's WAL file, without opening it.
func walSize(t *testing.T, n *testcluster.Node) int64 {
	t.Helper()
	info, err := os.Stat(n.DB(testcluster.DatabaseName) + "-wal")
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

// commitAndWait makes the given number of commits on the first node and waits until all nodes have them.
func (w *world) commitAndWait(commits int) {
	w.t.Helper()
	_, err := w.writer(w.Nodes[0], "bank", "--count", fmt.Sprint(commits)).Wait()
	testenv.Must(w.t, err)
	_, err = w.WaitEqual(w.ctx, testcluster.DatabaseName)
	testenv.Must(w.t, err)
}
