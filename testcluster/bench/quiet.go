package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// quiet measures what a small, mostly idle server costs: the wakeups and CPU time of one host with an archive, beside
// Litestream, and the traffic of an idle read replica.
func (b *bench) quiet(ctx context.Context) error {
	if err := b.quietNode(ctx); err != nil {
		return err
	}
	if testcluster.NetworkMissing() == "" {
		if err := b.withReplicas(ctx, 1, 0, nil, func(c *testcluster.Cluster) error {
			return b.idleTraffic(ctx, c.Nodes[1])
		}); err != nil {
			return err
		}
	}
	program, err := b.litestream(ctx)
	if err != nil {
		return err
	}
	db, err := b.plain("litestream")
	if err != nil {
		return err
	}
	s, err := b.serve("litestream", nil, program, "replicate", db, "file://"+b.partPath("replica"))
	if err != nil {
		return err
	}
	defer s.stop()
	return b.addWakeups(ctx, "Litestream", db, []int{s.cmd.Process.Pid}, nil)
}

// quietTimes returns how long to wait for the work after a start, and how long to measure.
func (b *bench) quietTimes() (settle, length time.Duration) {
	if b.Quick {
		return time.Second, time.Second
	}
	return idleAfter, idleTime / 2
}

func (b *bench) quietNode(ctx context.Context) error {
	c, err := b.startCluster(ctx, "node", testcluster.Options{Size: 1, Args: []string{"--archive", "file://" + b.partPath("archive")}})
	if err != nil {
		return err
	}
	defer c.Close()
	return b.addWakeups(ctx, "lsnode", firstDB(c), processes(c.Nodes[0]), map[int]float64{0: 70, 20: 370})
}

// addWakeups reports the wakeups and CPU time of processes without commits, and at 20 commits/s. The limits for the
// wakeups, by commit rate, guard against regressions from the figures in docs/speed.md.
func (b *bench) addWakeups(ctx context.Context, name, db string, pids []int, limits map[int]float64) error {
	settle, length := b.quietTimes()
	pause(ctx, settle)
	for _, rate := range []int{0, 20} {
		wakeups, cpu := threadUsage(pids)
		begun := time.Now()
		if rate == 0 {
			pause(ctx, length)
		} else if _, err := b.runApp("insert", "--db", db, "--rate", fmt.Sprint(rate), "--for", length.String()); err != nil {
			return err
		}
		wakeupsNow, cpuNow := threadUsage(pids)
		if ctx.Err() != nil || cpuNow <= cpu {
			return fmt.Errorf("measure %s: it has ended", name)
		}
		seconds, prefix := time.Since(begun).Seconds(), fmt.Sprintf("%s at %d commits/s: ", name, rate)
		f := medianFigure(prefix+"wakeups", "per second", []float64{(wakeupsNow - wakeups) / seconds})
		if limit, ok := limits[rate]; ok {
			f.Aims = []aim{atMost("median", limit)}
		}
		b.add(f)
		b.add(medianFigure(prefix+"CPU", "ms per second", []float64{(cpuNow - cpu) / seconds}))
	}
	return nil
}

// threadUsage returns how often the threads of the processes have slept, and their CPU time in milliseconds. Unlike
// [readUsage], it does not depend on clock ticks, which miss short wakeups.
func threadUsage(pids []int) (wakeups, cpu float64) {
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		for _, dir := range threads {
			slept, _ := strconv.ParseFloat(field(dir+"/status", "voluntary_ctxt_switches"), 64)
			first, _, _ := strings.Cut(read(dir+"/schedstat"), " ")
			ran, _ := strconv.ParseFloat(first, 64)
			wakeups, cpu = wakeups+slept, cpu+ran/1e6
		}
	}
	return wakeups, cpu
}

// idleTraffic reports the bytes that a read replica sends and receives without commits.
func (b *bench) idleTraffic(ctx context.Context, n *testcluster.Node) error {
	settle, length := b.quietTimes()
	pause(ctx, settle)
	before, err := n.Traffic()
	if err != nil {
		return err
	}
	begun := time.Now()
	pause(ctx, length)
	after, err := n.Traffic()
	if err != nil {
		return err
	}
	bytes := float64(after.Received - before.Received + after.Sent - before.Sent)
	f := medianFigure("traffic of an idle read replica", "kB per second", []float64{bytes / 1000 / time.Since(begun).Seconds()})
	f.Aims = []aim{atMost("median", 7.5)}
	b.add(f)
	return ctx.Err()
}
