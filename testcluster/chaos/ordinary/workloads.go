package ordinary

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

const (
	// walLimit is the size that a WAL may reach, unless plain SQLite's is larger.
	walLimit = 96 << 20
	// tolerance is the extra wait that is put down to the disk and the Go runtime.
	tolerance = 200 * time.Millisecond

	smallCommit = "REPLACE INTO bulk VALUES(abs(random()) % 100, randomblob(12000))"
	importBatch = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)
		INSERT INTO bulk(body) SELECT randomblob(100000) FROM n`
)

// A workload runs without disturbances, first on the plain file and then on the cluster. One connection writes, and
// another polls with short reads.
type workload struct {
	name      string
	statement string
	commits   int
	gap       time.Duration // between two commits
	// checkpoints lists the modes that a third connection uses in turn, directly after every tenth commit.
	checkpoints []string
	onFollower  bool // the reads and checkpoints use a follower's replica
	// readWait and checkpointWait are the extra waits that the manual allows.
	readWait, checkpointWait time.Duration
}

var workloads = []workload{
	{name: "small commits", statement: smallCommit, commits: 2000, gap: 5 * time.Millisecond},
	{name: "checkpoints", statement: smallCommit, commits: 1000, gap: 5 * time.Millisecond,
		checkpoints: []string{"PASSIVE", "FULL", "RESTART", "TRUNCATE"}, checkpointWait: time.Second},
	{name: "checkpoints on a follower", statement: smallCommit, commits: 200, gap: 5 * time.Millisecond,
		checkpoints: []string{"TRUNCATE"}, onFollower: true, checkpointWait: 2 * time.Second},
	{name: "import", statement: importBatch, commits: 20, readWait: time.Second},
}

// An experience is what a workload observed on one database.
type experience struct {
	errors                   []error // includes the checkpoints that reported "busy"
	wal                      int64   // largest size of the writer's WAL
	readWait, checkpointWait time.Duration
}

func (e experience) String() string {
	text := fmt.Sprintf("WAL %d MB, longest wait of a read %v and of a checkpoint %v, %d errors", e.wal>>20,
		e.readWait.Round(time.Millisecond), e.checkpointWait.Round(time.Millisecond), len(e.errors))
	if len(e.errors) > 0 {
		text += fmt.Sprintf(" (%v)", e.errors[0])
	}
	return text
}

// harmed reports whether the workload fared worse on the cluster than the manual allows.
func (w workload) harmed(cluster, plain experience) bool {
	return len(cluster.errors) > len(plain.errors) || cluster.wal > max(plain.wal, walLimit) ||
		cluster.readWait > plain.readWait+w.readWait+tolerance ||
		cluster.checkpointWait > plain.checkpointWait+w.checkpointWait+tolerance
}

// compareWorkloads runs all workloads, and then waits for the replicas to be identical.
func (d *day) compareWorkloads(ctx context.Context) error {
	primary := d.Nodes[0]
	for _, w := range workloads {
		written, read := primary.DB(testcluster.DatabaseName), primary.DB(testcluster.DatabaseName)
		if w.onFollower {
			read = d.Nodes[1].DB(testcluster.DatabaseName)
		}
		plain, plainErr := w.run(ctx, d.plainPath(), d.plainPath())
		cluster, err := w.run(ctx, written, read)
		if err := errors.Join(plainErr, err); err != nil {
			return fmt.Errorf("workload %s: %w", w.name, err)
		}
		d.options.Logf("%s:\n\tlsnode: %v\n\tplain:  %v", w.name, cluster, plain)
		if w.harmed(cluster, plain) {
			d.result.Harmed = append(d.result.Harmed, w.name)
		}
	}
	return limited(ctx, d.awaitEqual)
}

// run writes to one path, and reads and checkpoints the other, which may be the same.
func (w workload) run(ctx context.Context, written, read string) (e experience, err error) {
	var conns [3]*app.Conn
	for i, path := range []string{written, read, read} {
		if conns[i], err = app.Open(path, app.Settings{Busy: 5 * time.Second, Synchronous: "NORMAL"}); err != nil {
			return e, err
		}
		defer conns[i].Close()
	}
	writer, reader, checkpointer := conns[0], conns[1], conns[2]
	// The WAL file would otherwise keep the size that earlier work gave it.
	for tries := 1; ; tries++ {
		if err = checkpoint(writer, "TRUNCATE"); err == nil {
			break
		} else if tries == 10 || !backoff.Sleep(ctx, rest) {
			return e, err
		}
	}
	var readErrors []error
	var wg sync.WaitGroup
	reading, stop := context.WithCancel(ctx)
	wg.Go(func() {
		for backoff.Sleep(reading, 2*time.Millisecond) {
			wait, err := timeAsleep(func() error { return reader.Row("SELECT n FROM counter", new(int64)) })
			if e.readWait = max(e.readWait, wait); err != nil {
				readErrors = append(readErrors, fmt.Errorf("read: %w", err))
			}
		}
	})
	for i := 1; i <= w.commits && backoff.Sleep(ctx, w.gap); i++ {
		if err := writer.Exec(w.statement); err != nil {
			e.errors = append(e.errors, fmt.Errorf("write: %w", err))
		}
		if info, err := os.Stat(written + "-wal"); err == nil {
			e.wal = max(e.wal, info.Size())
		}
		if len(w.checkpoints) > 0 && i%10 == 0 {
			wait, err := timeAsleep(func() error { return checkpoint(checkpointer, w.checkpoints[i/10%len(w.checkpoints)]) })
			if e.checkpointWait = max(e.checkpointWait, wait); err != nil {
				e.errors = append(e.errors, err)
			}
		}
	}
	stop()
	wg.Wait()
	e.errors = append(e.errors, readErrors...)
	return e, ctx.Err()
}

// checkpoint runs a checkpoint. SQLite reports "busy" in the result row, and checkpoint returns it as an error.
func checkpoint(c *app.Conn, mode string) error {
	var busy bool
	var frames, copied int
	if err := c.Row("PRAGMA wal_checkpoint("+mode+")", &busy, &frames, &copied); err != nil {
		return fmt.Errorf("%s checkpoint: %w", mode, err)
	}
	if busy {
		return fmt.Errorf("%s checkpoint: busy, with %d of %d frames copied", mode, copied, frames)
	}
	return nil
}

// timeAsleep calls do, and returns how long it waited for locks and disks. Time on a CPU or in a run queue does not
// count, because it depends on the machine's load.
func timeAsleep(do func() error) (time.Duration, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := timeRunnable()
	began := time.Now()
	err := do()
	elapsed := time.Since(began)
	return elapsed - (timeRunnable() - before), err
}

// timeRunnable returns how long the calling thread has been running or waiting for a CPU. If the kernel keeps no
// such statistics, it returns zero, and all time counts as waiting.
func timeRunnable() time.Duration {
	var running, queued time.Duration
	text, _ := os.ReadFile("/proc/thread-self/schedstat")
	_, _ = fmt.Sscan(string(text), &running, &queued)
	return running + queued
}
