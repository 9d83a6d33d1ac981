package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// group is a cluster with a test writer (the "bank" application) on every node. All writers continuously
// attempt commits, and only the one on the primary succeeds.
type group struct {
	*testcluster.Cluster
	banks map[*testcluster.Node]*app.Child
}

func (b *bench) group(ctx context.Context, o testcluster.Options, name string) (*group, error) {
	c, err := b.startCluster(ctx, name, o)
	if err != nil {
		return nil, err
	}
	g := &group{c, map[*testcluster.Node]*app.Child{}}
	for _, n := range c.Nodes {
		if err := g.start(n); err != nil {
			g.close()
			return nil, err
		}
	}
	return g, nil
}

func (g *group) record(n *testcluster.Node) string {
	return filepath.Join(filepath.Dir(n.LogFile), "commits")
}

// retry is how long a writer waits after a rejected write, so it adds to every measured failover time. It
// cannot be much shorter: at one millisecond, the writers on two followers would use a third of a small
// machine's CPU and slow the failover down.
const retry = 5 * time.Millisecond

func (g *group) start(n *testcluster.Node) (err error) {
	g.banks[n], err = g.Apps.Start("bank", "--db", n.DB(testcluster.DatabaseName), "--reopen", "--rate", "500",
		"--worker", n.Name[1:], "--oracle", g.record(n), "--every", "5ms", "--retry", retry.String())
	return err
}

func (g *group) close() {
	for _, bank := range g.banks {
		if bank != nil { // nil if it failed to start
			bank.Kill()
		}
	}
	g.Close()
}

// ready waits until the cluster has settled and the writer on the primary is committing. It returns the
// primary.
func (g *group) ready(ctx context.Context) (*testcluster.Node, error) {
	if err := g.WaitSettled(ctx); err != nil {
		return nil, err
	}
	primary, err := g.WaitPrimary(ctx)
	if err != nil {
		return nil, err
	}
	count := g.banks[primary].Last().Count
	return primary, waitReport(ctx, g.banks[primary], func(r app.Report) bool { return r.First != 0 && r.Count > count+100 })
}

// verify stops the writers and checks that none of their successful commits has disappeared. Each must be in
// the database or in a node's quarantine directory, which holds the commits that a failover left behind.
func (g *group) verify(ctx context.Context) (testcluster.Verdict, error) {
	var records []string
	for n, bank := range g.banks {
		if _, err := bank.Finish(); err != nil {
			return testcluster.Verdict{}, err
		}
		records = append(records, g.record(n))
	}
	return g.Settle(ctx, time.Minute, records...)
}

const runTimeout = time.Minute

// kill measures failover time by repeatedly killing lsnode on the primary. The application survives, and so
// does the guard (lsnode's watchdog process). The guard makes the database read-only and notifies the other
// nodes.
func (b *bench) kill(ctx context.Context) error {
	return b.failovers(ctx, failure{
		name: "first commit elsewhere after SIGKILL of the primary's lsnode",
		aims: []aim{atMost("p50", 250), atMost("p99", 800)},
		do:   func(g *group, n *testcluster.Node) error { n.Kill(); return nil },
		undo: func(g *group, n *testcluster.Node) error { return g.StartNode(n) },
	})
}

// vanish measures failover time by repeatedly partitioning the primary's host. Its packets are dropped
// while its processes keep running, so the other nodes must wait for its lease to expire.
func (b *bench) vanish(ctx context.Context) error {
	if why := testcluster.NetworkMissing(); why != "" {
		return &skipError{why}
	}
	host := func(g *group, n *testcluster.Node) int { return 1 + slices.Index(g.Nodes, n) }
	return b.failovers(ctx, failure{
		name: "first commit elsewhere after the primary's host was cut off", namespace: true,
		aims: []aim{atMost("p99", 2500)},
		do:   func(g *group, n *testcluster.Node) error { return g.Network.Cut(host(g, n)) },
		undo: func(g *group, n *testcluster.Node) error {
			// A primary that returns without a restart would raise the timing level, which would skew later runs.
			n.Kill()
			return errors.Join(g.Network.Heal(), g.StartNode(n))
		},
	})
}

// failure describes a fault that a benchmark injects into the primary. The do function injects the fault, and
// the undo function repairs it.
type failure struct {
	name      string
	namespace bool // run each node in its own network namespace
	aims      []aim
	do, undo  func(*group, *testcluster.Node) error
}

func (b *bench) failovers(ctx context.Context, f failure) error {
	g, err := b.group(ctx, testcluster.Options{Namespace: f.namespace}, "cluster")
	if err != nil {
		return err
	}
	defer g.close()
	var took []int64
	for i := range b.Runs {
		one, err := f.once(ctx, g)
		if err != nil {
			return fmt.Errorf("run %d: %w", i+1, err)
		}
		took = append(took, one)
		logf("%s: run %d: %d ms", b.part, i+1, one/1e6)
	}
	v, err := g.verify(ctx)
	if err != nil {
		return err
	}
	logf("%s: %d commits, %d of them in quarantine, none lost", b.part, v.Committed, v.Quarantined)
	b.add(runsFigure(f.name, took, f.aims...))
	return nil
}

func (f failure) once(ctx context.Context, g *group) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	primary, err := g.ready(ctx)
	if err != nil {
		return 0, err
	}
	failed := app.Clock()
	if err := f.do(g, primary); err != nil {
		return 0, err
	}
	_, first, err := testcluster.Heir(ctx, g.banks, primary, failed)
	if err != nil {
		return 0, err
	}
	if err := f.undo(g, primary); err != nil {
		return 0, err
	}
	if _, err := primary.WaitFor(ctx, "following", testcluster.IsFollowing); err != nil {
		return 0, err
	}
	return first - failed, nil
}

// switchover measures the gap between the last commit on the old primary and the first commit on the new one.
// It performs b.Handovers switchovers.
func (b *bench) switchover(ctx context.Context) error {
	g, err := b.group(ctx, testcluster.Options{}, "cluster")
	if err != nil {
		return err
	}
	defer g.close()
	var gaps []int64
	for i := range b.Handovers {
		gap, err := b.switchoverOnce(ctx, g)
		if err != nil {
			return fmt.Errorf("run %d: %w", i+1, err)
		}
		gaps = append(gaps, gap)
		logf("switchover: run %d: %d ms", i+1, gap/1e6)
	}
	v, err := g.verify(ctx)
	if err != nil {
		return err
	}
	if v.Quarantined != 0 {
		return fmt.Errorf("%d commits were not handed over", v.Quarantined)
	}
	b.add(runsFigure("gap in writes at a switchover under load", gaps, atMost("p50", 40), atMost("p99", 150)))
	return nil
}

func (b *bench) switchoverOnce(ctx context.Context, g *group) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	primary, err := g.ready(ctx)
	if err != nil {
		return 0, err
	}
	begun := app.Clock()
	if _, err := primary.Run(ctx, "switchover"); err != nil {
		return 0, err
	}
	_, first, err := testcluster.Heir(ctx, g.banks, primary, begun)
	if err != nil {
		return 0, err
	}
	// The result is the time from the old primary's last commit to the new primary's first. Wait until the old
	// primary rejects a write from its test writer. Only then is that writer's report sure to include its last
	// commit.
	old := g.banks[primary]
	refused := old.Last().Refused
	if err := waitReport(ctx, old, func(r app.Report) bool { return r.Refused > refused }); err != nil {
		return 0, err
	}
	return first - old.Last().Last, nil
}
