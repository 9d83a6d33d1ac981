package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"golang.org/x/sync/errgroup"
)

// quietCosts measures the fsyncs, disk writes and requests of lsnode and Litestream side by side, and the disk writes of
// SQLite alone. Each has a block device of its own. Both archives are on S3, so that their files do not count.
func (b *bench) quietCosts(ctx context.Context) error {
	if why := testcluster.SlowDiskMissing(); why != "" {
		return &skipError{why}
	}
	return b.withArchivedDBs(ctx, true, func(ctx context.Context, archived [2]archivedDB) (err error) {
		alone := archivedDB{name: "SQLite alone"}
		if alone.disk, err = b.mountDevice("alone"); err != nil {
			return err
		}
		defer alone.disk.Close()
		if alone.db, err = b.plain("alone"); err != nil {
			return err
		}
		return b.compareCosts(ctx, append(archived[:], alone))
	})
}

// compareCosts commits to all databases concurrently, at two rates. A database without a proxy is not archived.
func (b *bench) compareCosts(ctx context.Context, all []archivedDB) error {
	settle, _ := b.quietTimes()
	pause(ctx, settle)
	span := min(b.Span, 5*time.Minute) // one period of lsnode's full checks
	for _, every := range []time.Duration{10 * time.Second, 50 * time.Millisecond} {
		costs := make([]runningCost, len(all))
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
			b.add(medianFigure(prefix+"written to the device", "MB", []float64{costs[i].written / mega}))
			if a.proxy == nil {
				continue
			}
			if err := costs[i].fsyncsErr; err != nil {
				b.skip(prefix+"fsyncs", err.Error())
			} else {
				b.add(medianFigure(prefix+"fsyncs", "calls", []float64{costs[i].fsyncs}))
			}
			b.add(requestsFigure(prefix+"requests", a.proxy.Counts()))
		}
	}
	return ctx.Err()
}

// runningCost is the disk work for one database.
type runningCost struct {
	written   float64 // bytes that the device has received, including the application's
	fsyncs    float64 // of the processes that archive the database
	fsyncsErr error   // why fsyncs is unknown
}

// measureCost resets the proxy's counts, and then commits one row at the given interval until span has passed.
func (a archivedDB) measureCost(ctx context.Context, every, span time.Duration) (cost runningCost, _ error) {
	conn, err := app.Open(a.db, app.Settings{Busy: 5 * time.Second, Synchronous: "NORMAL"})
	if err != nil {
		return cost, err
	}
	defer conn.Close()
	before, err := deviceWritten(a.disk)
	if err != nil {
		return cost, err
	}
	commit := func() {
		began := time.Now()
		for at := time.Duration(0); at < span && err == nil && ctx.Err() == nil; at += every {
			err = conn.Exec("CREATE TABLE IF NOT EXISTS visits(v); INSERT INTO visits VALUES(randomblob(100))")
			pause(ctx, min(at+every, span)-time.Since(began))
		}
	}
	if a.proxy == nil {
		commit()
	} else {
		var used processWork
		used, cost.fsyncsErr = measureCalls(a.pids, "syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync", func() {
			a.proxy.Reset()
			commit()
		})
		cost.fsyncs = used.calls
	}
	if err != nil {
		return cost, err
	}
	after, err := deviceWritten(a.disk)
	cost.written = after - before
	return cost, err
}
