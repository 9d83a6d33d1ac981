package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

const (
	// idleAfter is how long to wait for startup work to finish before measuring.
	idleAfter = 20 * time.Second
	// idleTime is how long idle processes are measured. It is long enough to include work that runs once a
	// minute.
	idleTime = time.Minute
)

// idle measures the resources that lsnode and Litestream use for many idle databases.
func (b *bench) idle(ctx context.Context) error {
	counts := []int{min(1000, b.Databases)}
	if b.Databases > 1000 {
		counts = append(counts, b.Databases)
	}
	for _, n := range counts {
		if err := b.idleNode(ctx, n); err != nil {
			return err
		}
	}
	return b.idleLitestream(ctx, counts[0])
}

// createDatabases creates n small databases for the "bank" test application in dir. The first is named
// [testcluster.DatabaseName].
func (b *bench) createDatabases(dir string, n int) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make databases: %w", err)
	}
	template := b.partPath("template.db")
	if err := app.Prepare(template, 10); err != nil {
		return err
	}
	text, err := os.ReadFile(template)
	if err != nil {
		return fmt.Errorf("make databases: %w", err)
	}
	for i := range n {
		name := testcluster.DatabaseName
		if i > 0 {
			name = fmt.Sprintf("d%05d", i)
		}
		if err := os.WriteFile(filepath.Join(dir, name+".db"), text, 0o644); err != nil {
			return fmt.Errorf("make databases: %w", err)
		}
	}
	return nil
}

// manyDatabases starts a cluster with the given number of databases and waits until every node serves all
// of them.
func (b *bench) manyDatabases(ctx context.Context, name string, databases int,
	o testcluster.Options) (*testcluster.Cluster, error) {
	c, err := b.cluster(name, o)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes {
		n.Databases = nil
		n.Args = append(n.Args, "--db-dir", filepath.Dir(n.DB(testcluster.DatabaseName)))
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	err = b.createDatabases(filepath.Dir(firstDB(c)), databases)
	if err == nil {
		err = c.Start(ctx)
	}
	for i, n := range c.Nodes {
		if err != nil {
			break
		}
		_, err = n.WaitFor(ctx, fmt.Sprintf("%d databases", databases), func(s testcluster.Status) bool {
			return served(s) == databases && (i > 0 || testcluster.IsPrimary(s))
		})
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// served returns the number of databases in state "primary" or "streaming".
func served(s testcluster.Status) (n int) {
	for _, d := range s.Databases {
		if d.State == "primary" || d.State == "streaming" {
			n++
		}
	}
	return n
}

// processes returns the PIDs of a node's lsnode process and of its guard (the watchdog process beside lsnode).
func processes(n *testcluster.Node) []int { return append(n.Guards(), n.PID()) }

func (b *bench) idleNode(ctx context.Context, databases int) error {
	begun := time.Now()
	c, err := b.manyDatabases(ctx, fmt.Sprintf("idle-%d", databases), databases, testcluster.Options{Size: 1})
	if err != nil {
		return err
	}
	defer c.Close()
	logf("idle: %d databases are served after %.1f s", databases, time.Since(begun).Seconds())
	name := fmt.Sprintf("%d idle databases, lsnode", databases)
	if databases < 1000 {
		return b.addIdle(ctx, name, databases, processes(c.Nodes[0]), nil)
	}
	aims := idleAims{cpu: 1, memory: 120 * float64(databases) / 1000, files: 7}
	if databases > 1000 { // Above 1,000 databases, the CPU target is looser.
		aims.cpu = 5
	}
	return b.addIdle(ctx, name, databases, processes(c.Nodes[0]), &aims)
}

// idleAims are upper limits: CPU in percent of a core, memory in MB, and file descriptors per database.
type idleAims struct{ cpu, memory, files float64 }

// addIdle measures and reports the resource use of idle processes.
func (b *bench) addIdle(ctx context.Context, name string, databases int, pids []int, aims *idleAims) error {
	after, length := idleAfter, idleTime
	if b.Quick {
		after, length = time.Second, time.Second
	}
	pause(ctx, after)
	before, begun := readUsage(pids...), time.Now()
	pause(ctx, length)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	now, took := readUsage(pids...), time.Since(begun)
	if now.rss == 0 {
		return fmt.Errorf("measure %s: it has ended", name)
	}
	figures := []figure{
		medianFigure(name+": CPU", "% of a core", []float64{percent(before, now, took)}),
		medianFigure(name+": memory", "MB", []float64{float64(now.rss) / mega}),
		medianFigure(name+": open files for each", "descriptors", []float64{float64(now.files) / float64(databases)}),
	}
	if aims != nil {
		figures[0].Aims, figures[1].Aims, figures[2].Aims = []aim{atMost("median", aims.cpu)}, []aim{atMost("median",
			aims.memory)}, []aim{atMost("median", aims.files)}
	}
	for _, f := range figures {
		b.add(f)
	}
	return nil
}

// pause sleeps for length or until ctx is done.
func pause(ctx context.Context, length time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
}

func (b *bench) idleLitestream(ctx context.Context, databases int) error {
	dir := b.partPath("litestream-dbs")
	if err := b.createDatabases(dir, databases); err != nil {
		return err
	}
	program, err := b.litestream(ctx)
	if err != nil {
		return err
	}
	paths, err := filepath.Glob(dir + "/*.db")
	if err != nil {
		return err
	}
	var config strings.Builder
	config.WriteString("dbs:\n")
	for _, path := range paths {
		fmt.Fprintf(&config, "  - path: %s\n    replica:\n      url: file://%s\n", path,
			b.partPath("replicas/")+filepath.Base(path))
	}
	file := b.partPath("litestream.yml")
	if err := os.WriteFile(file, []byte(config.String()), 0o644); err != nil {
		return fmt.Errorf("configure Litestream: %w", err)
	}
	s, err := b.serve("litestream-idle", nil, program, "replicate", "-config", file)
	if err != nil {
		return err
	}
	defer s.stop()
	err = s.until(ctx, "Litestream's replicas", func() bool {
		found, err := filepath.Glob(b.partPath("replicas/*/ltx/0/*"))
		return err == nil && len(found) >= databases
	})
	if err != nil {
		return err
	}
	return b.addIdle(ctx, fmt.Sprintf("%d idle databases, Litestream", databases), databases, []int{s.cmd.Process.Pid},
		nil)
}
