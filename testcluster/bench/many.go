package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// manyRuns is the maximum number of failovers, and of switchovers, measured for each number of databases.
const manyRuns = 5

// failoverMany measures failovers and switchovers in clusters with 100 and 1,000 databases. It reports the time
// until the new primary has accepted a commit to the first database, and the time until it has accepted one to
// every database.
func (b *bench) failoverMany(ctx context.Context) error {
	for _, n := range []int{min(100, b.Databases), 1000} {
		if n > b.Databases {
			b.skip(fmt.Sprintf("%d databases", n), "-databases is lower")
			continue
		}
		if err := b.failoverWith(ctx, n); err != nil {
			return fmt.Errorf("%d databases: %w", n, err)
		}
	}
	return nil
}

func (b *bench) failoverWith(ctx context.Context, databases int) error {
	c, err := b.manyDatabases(ctx, fmt.Sprintf("many-%d", databases), databases, testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, change := range []struct {
		name     string
		do, undo func(*testcluster.Node) error
	}{
		{"SIGKILL of the primary's lsnode", func(n *testcluster.Node) error { n.Kill(); return nil }, c.StartNode},
		{"a switchover", func(n *testcluster.Node) error { _, err := n.Run(ctx, "switchover"); return err },
			func(*testcluster.Node) error { return nil }},
	} {
		var first, all []int64
		for range min(b.Runs, manyRuns) {
			old, err := b.settledMany(ctx, c, databases)
			if err != nil {
				return err
			}
			one, last, err := b.timeTakeover(ctx, c, old, databases, change.do)
			if err != nil {
				return fmt.Errorf("after %s: %w", change.name, err)
			}
			logf("%s: %d databases: %s: %d and %d ms", b.part, databases, change.name, one/1e6, last/1e6)
			first, all = append(first, one), append(all, last)
			if err := change.undo(old); err != nil {
				return err
			}
		}
		name := fmt.Sprintf("%d databases, from %s until ", databases, change.name)
		b.add(figure{Name: name + "one can be written elsewhere", Unit: "ms", Values: percentiles(first, time.Millisecond),
			Count: len(first)})
		b.add(figure{Name: name + "all are written there", Unit: "ms", Values: percentiles(all, time.Millisecond),
			Count: len(all)})
	}
	return nil
}

// settledMany waits until every node serves all databases, and returns the primary.
func (b *bench) settledMany(ctx context.Context, c *testcluster.Cluster, databases int) (*testcluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for _, n := range c.Nodes {
		if _, err := n.WaitFor(ctx, fmt.Sprintf("%d databases", databases),
			func(s testcluster.Status) bool { return served(s) == databases }); err != nil {
			return nil, err
		}
	}
	return c.WaitPrimary(ctx)
}

// timeTakeover measures how quickly a new primary accepts writes to many databases. It starts a writer on every
// node except the old primary. Each writer commits once to each database, retrying while the database is
// read-only. timeTakeover then calls the change callback to replace the primary. It returns the nanoseconds
// from that call until the first and the last commit.
func (b *bench) timeTakeover(ctx context.Context, c *testcluster.Cluster, old *testcluster.Node, databases int,
	change func(*testcluster.Node) error) (first, last int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*runTimeout)
	defer cancel()
	var claims []*app.Child
	for _, n := range c.Nodes {
		if n == old {
			continue
		}
		claim, err := b.apps.Start("claim", "--db", filepath.Dir(n.DB(testcluster.DatabaseName)), "--retry", retry.String())
		if err != nil {
			return 0, 0, err
		}
		defer claim.Kill()
		claims = append(claims, claim)
	}
	begun := app.Clock()
	if err := change(old); err != nil {
		return 0, 0, err
	}
	for {
		for _, claim := range claims {
			if r := claim.Last(); r.Count == int64(databases) {
				return r.First - begun, r.Last - begun, nil
			}
		}
		select {
		case <-ctx.Done():
			return 0, 0, fmt.Errorf("wait until %d databases are written on another node: %w; so far %+v and %+v", databases,
				ctx.Err(), claims[0].Last(), claims[1].Last())
		case <-time.After(5 * time.Millisecond):
		}
	}
}
