package app

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// loadSchema creates the table that the benchmark workloads use.
const loadSchema = `CREATE TABLE IF NOT EXISTS load(id INTEGER PRIMARY KEY, payload BLOB)`

// loadTable opens the database and creates the table "load" if it does not exist.
func (r *run) loadTable() (*Conn, error) {
	c, err := Open(r.db, Settings{Busy: 5 * time.Second, Synchronous: r.sync, AutoCheckpoint: r.autockpt})
	if err != nil {
		return nil, err
	}
	if err := c.Exec(loadSchema); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare table: %w", err), c.Close())
	}
	return c, nil
}

// enablePreciseSleep prepares the goroutine for sleepUntil, which is more precise than Go's timers. It locks
// the goroutine to its thread and lowers the thread's timer slack to 1 µs.
func enablePreciseSleep() error {
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1000, 0, 0, 0); err != nil {
		return fmt.Errorf("set timer slack: %w", err)
	}
	return nil
}

// runInsert commits one row per transaction, at the configured rate or at full speed. [Report.Values] holds
// the latency of each transaction. If the writer is behind schedule, latency is measured from the
// transaction's scheduled start. [Report.Busy] counts attempts that fail despite the 5 s busy timeout.
func runInsert(ctx context.Context, r *run) (err error) {
	c, err := r.loadTable()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	insert, err := c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))")
	if err != nil {
		return fmt.Errorf("prepare insert: %w", err)
	}
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	var took []int64
	start := Clock()
	r.report.First = start
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		startedAt := r.waitUntilDue(start, n)
		_, err := insert.Exec(r.payload)
		switch {
		case IsBusy(err):
			r.report.Busy++
			continue
		case err != nil:
			return fmt.Errorf("commit %d: %w", n, err)
		}
		r.report.Last = Clock()
		took = append(took, r.report.Last-startedAt)
		r.report.Count++
		r.report.Slowest = max(r.report.Slowest, r.report.Last-startedAt)
		if n%64 == 0 {
			if err := r.maybeReport(); err != nil {
				return err
			}
		}
	}
	r.report.Values = took
	return nil
}

// waitUntilDue blocks until the nth operation is due at the rate set by --rate. It returns the [Clock] time
// from which to measure the operation's latency. For an overdue operation, that is the time it was due.
func (r *run) waitUntilDue(start, n int64) int64 {
	if r.rate <= 0 {
		return Clock()
	}
	due := start + int64(float64(n)/r.rate*1e9)
	if Clock() > due {
		return due
	}
	sleepUntil(due)
	return Clock()
}

// shouldContinue reports whether step n should run. It returns false once ctx is done, n exceeds --count,
// or the --for duration has passed since start.
func (r *run) shouldContinue(ctx context.Context, start, n int64) bool {
	return ctx.Err() == nil && (r.count == 0 || n <= r.count) &&
		(r.stopAfter == 0 || time.Duration(Clock()-start) < r.stopAfter)
}

// runLoad inserts --grow-to bytes of payload in batches of --batch rows. The report's Seq is the highest
// row ID afterwards, and Values holds the start and end times on [Clock].
func runLoad(ctx context.Context, r *run) (err error) {
	c, err := r.loadTable()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	insert, err := c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))")
	if err != nil {
		return fmt.Errorf("prepare insert: %w", err)
	}
	r.report.First = Clock()
	for rows := r.maxSize / r.payload; rows > 0 && ctx.Err() == nil; {
		if err := c.Exec("BEGIN IMMEDIATE"); err != nil {
			return fmt.Errorf("begin after %d rows: %w", r.report.Count, err)
		}
		for range min(rows, r.batch) {
			if _, err := insert.Exec(r.payload); err != nil {
				return fmt.Errorf("insert row %d: %w", r.report.Count, err)
			}
			r.report.Count++
			rows--
		}
		if err := c.Exec("COMMIT"); err != nil {
			return fmt.Errorf("commit after %d rows: %w", r.report.Count, err)
		}
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	r.report.Last = Clock()
	if err := c.Row("SELECT max(id) FROM load", &r.report.Seq); err != nil {
		return fmt.Errorf("count rows: %w", err)
	}
	r.report.Values = []int64{r.report.First, r.report.Last}
	return nil
}

// runLookup reads random rows by ID at full speed, each in its own transaction. The report's First and Last
// are the start and end times.
func runLookup(ctx context.Context, r *run) (err error) {
	c, err := Open(r.db, Settings{Busy: time.Second})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	var rows int64
	if err := c.Row("SELECT max(id) FROM load", &rows); err != nil {
		return fmt.Errorf("count rows: %w", err)
	}
	query, err := c.Prepare("SELECT length(payload) FROM load WHERE id=?")
	if err != nil {
		return fmt.Errorf("prepare lookup: %w", err)
	}
	rng := rand.New(rand.NewPCG(r.seed, 1))
	start := Clock()
	r.report.First = start
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		var size int64
		if err := query.QueryRow(1 + rng.Int64N(rows)).Scan(&size); err != nil {
			return fmt.Errorf("look up row: %w", err)
		}
		r.report.Count++
		r.report.Last = Clock()
		if n%64 == 0 {
			if err := r.maybeReport(); err != nil {
				return err
			}
		}
	}
	return nil
}
