package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// slowTenantCount is twice the number of operations that the cheap disk completes in a second.
const slowTenantCount = 200

// slowTenants measures what the fsyncs before uploads cost a single host with many databases on a cheap disk.
func (b *bench) slowTenants(ctx context.Context) error {
	if why := testcluster.SlowDiskMissing(); why != "" {
		b.skip("all", why)
		return nil
	}
	c, err := b.cluster("cluster", testcluster.Options{Size: 1, Databases: []string{}, Slow: 1000 * mega})
	if err != nil {
		return err
	}
	defer c.Close()
	n := c.Nodes[0]
	h := &slowHost{Cluster: c, disk: c.SlowDisk(n)}
	dir := filepath.Join(h.disk.Dir(), "tenants")
	n.Args = append(n.Args, "--db-dir", dir, "--db-dir-nested", "--archive", "file://"+c.Dir+"/archive", "--archive-test-interval", "0")
	writers := make([]*pausingWriter, min(b.Tenants, slowTenantCount))
	if err := tenantApp(dir).populate(len(writers), 0); err != nil {
		return err
	}
	for i := range writers {
		if writers[i], err = openWriter(tenantApp(dir).path(tenantName(i)), "NORMAL", 0); err != nil {
			return err
		}
		defer writers[i].db.Close()
	}
	if err := b.serveTenants(ctx, n, len(writers), true); err != nil {
		return err
	}
	if err := h.idleAndActive(ctx, writers, 4*b.Time); err != nil {
		return err
	}
	for _, f := range h.figures {
		b.add(f)
	}
	return nil
}

// idleAndActive counts the disk's work while no tenant commits, and while each commits once a second.
func (h *slowHost) idleAndActive(ctx context.Context, writers []*pausingWriter, length time.Duration) error {
	count := func(phase string, work func() error) error {
		if err := h.settle(cheapDisk); err != nil {
			return err
		}
		before, start := h.disk.Counts(), time.Now()
		err := work()
		after, seconds := h.disk.Counts(), time.Since(start).Seconds()
		h.note("writes, "+phase, "/s", float64(after.Writes-before.Writes)/seconds)
		h.note("flushes, "+phase, "/s", float64(after.Flushes-before.Flushes)/seconds)
		return err
	}
	pause(ctx, 35*time.Second) // until the node has checkpointed the idle databases and stored their page checksums
	if err := count("idle", func() error { pause(ctx, length); return ctx.Err() }); err != nil {
		return err
	}
	// The first commit after a checkpoint restarts the WAL, and waits for an fsync of SQLite's own.
	h.disk.Limit(testcluster.DiskLimits{})
	took, err := commitInTurn(ctx, writers, 1)
	if err != nil {
		return err
	}
	err = count("active", func() (err error) {
		took, err = commitInTurn(ctx, writers, max(1, int(length.Seconds())))
		return err
	})
	if err != nil {
		return err
	}
	h.note("mean NORMAL commit", "ms", 1000*mean(took))
	h.note("slowest NORMAL commit", "ms", 1000*slices.Max(took))
	start := time.Now()
	s, err := h.Nodes[0].Status(ctx)
	if err != nil {
		return err
	}
	oldest := 0.0
	for _, db := range s.Archive.Databases {
		oldest = max(oldest, db.BacklogSeconds)
	}
	h.note("oldest unarchived commit, active", "s", oldest)
	if err := h.awaitUploads(ctx); err != nil {
		return err
	}
	h.note("from the last commit until all are archived", "s", time.Since(start).Seconds())
	return nil
}

// awaitUploads waits until no database of the first node has a backlog.
func (h *slowHost) awaitUploads(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		s, err := h.Nodes[0].Status(ctx)
		done := err == nil
		for _, db := range s.Archive.Databases {
			done = done && db.Backlog == 0
		}
		if done {
			return nil
		}
	}
	return errors.New("the archive has not caught up")
}

// commitInTurn commits to each database once per round of a second, and returns the seconds that each commit took.
func commitInTurn(ctx context.Context, writers []*pausingWriter, rounds int) (took []float64, _ error) {
	tick := time.NewTicker(time.Second / time.Duration(len(writers)))
	defer tick.Stop()
	for _, w := range slices.Repeat(writers, rounds) {
		<-tick.C
		start := time.Now()
		if _, err := w.db.ExecContext(ctx, "INSERT INTO ticks VALUES(1)"); err != nil {
			return nil, fmt.Errorf("commit: %w", err)
		}
		took = append(took, time.Since(start).Seconds())
	}
	return took, nil
}
