package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
	"golang.org/x/sync/errgroup"
)

// quietCosts measures the fsyncs, disk writes and requests of lsnode and Litestream side by side. Both upload to S3, so
// that the archive's own files do not count.
func (b *bench) quietCosts(ctx context.Context, all [2]archivedDB) error {
	settle, _ := b.quietTimes()
	pause(ctx, settle)
	span := min(b.Span, 5*time.Minute) // one period of lsnode's full checks
	for _, every := range []time.Duration{10 * time.Second, 50 * time.Millisecond} {
		var costs [2]runningCost
		var group errgroup.Group
		for i, a := range all {
			group.Go(func() (err error) {
				costs[i], err = a.measureCost(ctx, every, span)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		for i, a := range all {
			prefix := fmt.Sprintf("%s in %s with a commit every %s: ", a.name, span, every)
			if err := costs[i].fsyncsErr; err != nil {
				b.skip(prefix+"fsyncs", err.Error())
			} else {
				b.add(medianFigure(prefix+"fsyncs", "calls", []float64{costs[i].fsyncs}))
			}
			b.add(medianFigure(prefix+"written to disk", "MB", []float64{costs[i].written / mega}))
			b.add(requestsFigure(prefix+"requests", a.proxy.Counts()))
		}
	}
	return ctx.Err()
}

// runningCost is the disk work of the processes that archive a database.
type runningCost struct {
	written   float64 // bytes
	fsyncs    float64
	fsyncsErr error // why fsyncs is unknown
}

// measureCost resets the proxy's counts, and then commits one row at the given interval until span has passed.
func (a archivedDB) measureCost(ctx context.Context, every, span time.Duration) (runningCost, error) {
	conn, err := app.Open(a.db, app.Settings{Busy: 5 * time.Second, Synchronous: "NORMAL"})
	if err != nil {
		return runningCost{}, err
	}
	defer conn.Close()
	before := writtenBytes(a.pids)
	used, countErr := measureCalls(a.pids, "syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync", func() {
		a.proxy.Reset()
		began := time.Now()
		for at := time.Duration(0); at < span && err == nil && ctx.Err() == nil; at += every {
			err = conn.Exec("CREATE TABLE IF NOT EXISTS visits(v); INSERT INTO visits VALUES(randomblob(100))")
			pause(ctx, min(at+every, span)-time.Since(began))
		}
	})
	return runningCost{written: writtenBytes(a.pids) - before, fsyncs: used.calls, fsyncsErr: countErr}, err
}

// writtenBytes returns how many bytes the processes have caused to be written to disk, without the file system's journal.
func writtenBytes(pids []int) (sum float64) {
	for _, pid := range pids {
		n, _ := strconv.ParseFloat(field(fmt.Sprintf("/proc/%d/io", pid), "write_bytes"), 64)
		sum += n
	}
	return sum
}
