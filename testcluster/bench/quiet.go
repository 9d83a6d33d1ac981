package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// quiet measures what a small, mostly idle server costs: the wakeups and CPU time of one host with an archive,
// beside Litestream.
func (b *bench) quiet(ctx context.Context) error {
	if err := b.quietNode(ctx); err != nil {
		return err
	}
	return b.quietLitestream(ctx)
}

func (b *bench) quietLitestream(ctx context.Context) error {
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
		wakeups, cpu, err := b.sampleThreads(ctx, db, pids, rate, length)
		if err != nil {
			return fmt.Errorf("measure %s: %w", name, err)
		}
		prefix := fmt.Sprintf("%s at %d commits/s: ", name, rate)
		f := meanFigure(prefix+"wakeups", "per second", wakeups)
		if limit, ok := limits[rate]; ok {
			f.Aims = []aim{atMost("mean", limit)}
		}
		b.add(f)
		b.add(meanFigure(prefix+"CPU", "ms per second", cpu))
	}
	return nil
}

// sampleThreads commits at the given rate for length, which it divides into b.Rounds intervals. It returns the wakeups and
// the milliseconds of CPU time per second in each.
func (b *bench) sampleThreads(ctx context.Context, db string, pids []int, rate int,
	length time.Duration) (wakeups, cpu []float64, err error) {
	var writer *app.Child
	if rate > 0 {
		if writer, err = b.apps.Start("insert", "--db", db, "--rate", fmt.Sprint(rate), "--for", length.String()); err != nil {
			return nil, nil, err
		}
		defer writer.Kill()
	}
	for range b.Rounds {
		wakeupsBefore, cpuBefore := threadUsage(pids)
		begun := time.Now()
		pause(ctx, length/time.Duration(b.Rounds))
		wakeupsNow, cpuNow := threadUsage(pids)
		seconds := time.Since(begun).Seconds()
		wakeups = append(wakeups, (wakeupsNow-wakeupsBefore)/seconds)
		cpu = append(cpu, (cpuNow-cpuBefore)/seconds)
	}
	if ctx.Err() != nil || slices.Min(cpu) < 0 || slices.Max(cpu) == 0 {
		return nil, nil, errors.New("it has ended")
	}
	if writer != nil {
		_, err = writer.Wait()
	}
	return wakeups, cpu, err
}

// meanFigure returns a benchmark result with the mean of the rounds. Unlike a median, it includes rare periodic work.
func meanFigure(name, unit string, rounds []float64) figure {
	sum := 0.0
	for _, v := range rounds {
		sum += v
	}
	return figure{Name: name, Unit: unit, Rounds: rounds, Count: len(rounds), Values: values{"mean": sum / float64(len(rounds))}}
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

// quietReplica measures the traffic of an idle read replica.
func (b *bench) quietReplica(ctx context.Context) error {
	return b.withReplicas(ctx, 1, 0, nil, func(c *testcluster.Cluster) error { return b.idleTraffic(ctx, c.Nodes[1]) })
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
