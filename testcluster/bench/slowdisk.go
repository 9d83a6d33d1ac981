package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster"
)

// cheapDisk is the speed of a small cloud volume.
var cheapDisk = testcluster.DiskLimits{OpsPerSecond: 100, BytesPerSecond: 10 * mega}

const (
	slowDiskMB  = 100 // limits the database, which that disk reads in ten seconds
	commitPause = 100 * time.Millisecond
)

// slowDisk measures how much of a cheap disk lsnode leaves to the application. Commit times are means, because a median
// would hide the stalls.
func (b *bench) slowDisk(ctx context.Context) error {
	if why := testcluster.SlowDiskMissing(); why != "" {
		b.skip("all", why)
		return nil
	}
	measures := []func(*bench, context.Context, *slowHost) error{(*bench).backgroundReads, (*bench).flushes}
	var all []figure
	err := b.rounds(len(measures), func(round, i int) error {
		c, err := b.cluster(fmt.Sprintf("cluster-%d-%d", round, i), testcluster.Options{Size: 2, Nonvoters: true, Slow: 1000 * mega})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
		defer cancel()
		h := &slowHost{Cluster: c, disk: c.SlowDisk(c.Nodes[0])}
		c.Nodes[0].Args = append(c.Nodes[0].Args, "--archive", "file://"+c.Dir+"/archive", "--archive-test-interval", "0")
		err = measures[i](b, ctx, h)
		all = append(all, h.figures...)
		return errors.Join(err, c.Close())
	})
	for len(all) > 0 {
		name := all[0].Name
		b.add(merge(slices.DeleteFunc(slices.Clone(all), func(f figure) bool { return f.Name != name })))
		all = slices.DeleteFunc(all, func(f figure) bool { return f.Name == name })
	}
	return err
}

// slowHost is one round's cluster. Only the disk of its first node is limited.
type slowHost struct {
	*testcluster.Cluster
	disk    *testcluster.SlowDisk
	figures []figure
}

func (h *slowHost) note(name, unit string, value float64, aims ...aim) {
	logf("slow-disk: %s: %.3g", name, value)
	h.figures = append(h.figures, medianFigure(name, unit, []float64{value}, aims...))
}

// settle writes the disk's dirty data at full speed, and then limits the disk.
func (h *slowHost) settle(limits testcluster.DiskLimits) error {
	h.disk.Limit(testcluster.DiskLimits{})
	defer h.disk.Limit(limits)
	return h.disk.Sync()
}

// snapshot archives a snapshot.
func (h *slowHost) snapshot(ctx context.Context) error {
	_, err := h.Nodes[0].Run(ctx, "snapshot", testcluster.DatabaseName)
	return err
}

// backgroundReads compares commits during each kind of background read with those just before it.
func (b *bench) backgroundReads(ctx context.Context, h *slowHost) error {
	path := firstDB(h.Cluster)
	if err := b.fill(path, min(b.SizeMB, slowDiskMB)*mega); err != nil {
		return err
	}
	w, err := openWriter(path, "FULL", commitPause)
	if err != nil {
		return err
	}
	defer w.db.Close()
	for _, read := range []struct {
		name string
		run  func() error
	}{
		{"the first scan", func() error { return b.startFirst(ctx, h.Cluster) }},
		{"a snapshot", func() error { return h.snapshot(ctx) }},
		{"seeding", func() error { _, err := join(ctx, h.Cluster, h.Nodes[1]); return err }},
	} {
		if err := h.settle(cheapDisk); err != nil {
			return err
		}
		usual, err := w.commitFor(ctx, b.Time)
		// Closing the file in this process would drop the writer's locks, so dd evicts it from the page cache.
		if err := errors.Join(err, exec.CommandContext(ctx, "dd", "if="+path, "iflag=nocache", "count=0").Run()); err != nil {
			return err
		}
		start := time.Now()
		during, err := w.commitDuring(read.run)
		if err != nil {
			return fmt.Errorf("%s: %w", read.name, err)
		}
		h.note("FULL commit during "+read.name+" ÷ usual", "ratio", mean(during)/mean(usual), atMost("median", 2))
		h.note("slowest commit during "+read.name, "ms", 1000*slices.Max(during))
		h.note("duration of "+read.name, "s", time.Since(start).Seconds())
		// The first snapshot follows the first scan, and must not run into the next measurement.
		if err := errors.Join(h.settle(testcluster.DiskLimits{}), h.snapshot(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// flushes compares the cost of the device's cache flushes with that under bare SQLite.
func (b *bench) flushes(ctx context.Context, h *slowHost) error {
	bareTime, bareCount, err := b.flushCost(ctx, h, filepath.Join(h.disk.Dir(), "bare.db"))
	if err != nil {
		return err
	}
	if err := errors.Join(b.startFirst(ctx, h.Cluster), h.snapshot(ctx)); err != nil {
		return err
	}
	took, count, err := b.flushCost(ctx, h, firstDB(h.Cluster))
	if err != nil {
		return err
	}
	h.note("FULL commit with flushes of 100 ms ÷ bare SQLite", "ratio", took/bareTime, atMost("median", 1.2))
	h.note("flushes per NORMAL commit at 1/s, bare SQLite", "flushes", bareCount)
	h.note("flushes per NORMAL commit at 1/s", "flushes", count, atMost("median", 5))
	return nil
}

// flushCost returns the seconds per FULL commit with slow flushes, and the flushes per NORMAL commit with fast ones.
func (b *bench) flushCost(ctx context.Context, h *slowHost, path string) (seconds, flushes float64, err error) {
	run := func(synchronous string, pause, length time.Duration, limits testcluster.DiskLimits) (float64, float64, error) {
		w, err := openWriter(path, synchronous, pause)
		if err != nil {
			return 0, 0, err
		}
		defer w.db.Close()
		if err := h.settle(limits); err != nil {
			return 0, 0, err
		}
		before := h.disk.Counts().Flushes
		took, err := w.commitFor(ctx, length)
		return mean(took), float64(h.disk.Counts().Flushes-before) / float64(len(took)), err
	}
	if seconds, _, err = run("FULL", commitPause, 8*b.Time, testcluster.DiskLimits{Flush: 100 * time.Millisecond}); err == nil {
		_, flushes, err = run("NORMAL", time.Second, 8*b.Time, testcluster.DiskLimits{})
	}
	return seconds, flushes, err
}

// pausingWriter commits one row at a time. It pauses after each commit, so a slow commit builds no backlog.
type pausingWriter struct {
	db    *sql.DB
	pause time.Duration
}

func openWriter(path, synchronous string, pause time.Duration) (*pausingWriter, error) {
	db, err := sql.Open("sqlite3", path+"?_journal_mode=WAL&_busy_timeout=30000&_synchronous="+synchronous)
	if err != nil {
		return nil, err
	}
	if _, err := db.Exec("CREATE TABLE IF NOT EXISTS ticks(v); INSERT INTO ticks VALUES(0)"); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &pausingWriter{db, pause}, nil
}

// commitDuring commits until work has returned, and returns the seconds that each commit took.
func (w *pausingWriter) commitDuring(work func() error) (took []float64, _ error) {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		start := time.Now()
		if _, err := w.db.Exec("INSERT INTO ticks VALUES(1)"); err != nil {
			return nil, errors.Join(fmt.Errorf("commit: %w", err), <-done)
		}
		took = append(took, time.Since(start).Seconds())
		select {
		case err := <-done:
			return took, err
		case <-time.After(w.pause):
		}
	}
}

func (w *pausingWriter) commitFor(ctx context.Context, d time.Duration) ([]float64, error) {
	return w.commitDuring(func() error { backoff.Sleep(ctx, d); return ctx.Err() })
}

func mean(v []float64) (m float64) {
	for _, one := range v {
		m += one / float64(len(v))
	}
	return m
}
