package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// bulk measures the time until a bulk load is visible on both followers, with 1,000 rows per transaction
// and with a single transaction.
func (b *bench) bulk(ctx context.Context) error {
	bare, err := b.plain("bare")
	if err != nil {
		return err
	}
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	bytes := b.SizeMB / 4 * mega
	for _, kind := range []struct {
		name  string
		batch int64
	}{{"in transactions of 1,000 rows", 1000}, {"in one transaction", 1 << 40}} {
		var took [2][]float64
		err := b.rounds(2, func(round, i int) error {
			var seconds float64
			var err error
			args := []string{"--grow-to", fmt.Sprint(bytes), "--payload", "1000", "--batch", fmt.Sprint(kind.batch)}
			if i == 0 {
				seconds, err = b.load(append(args, "--db", bare))
			} else {
				seconds, err = b.loadVisible(ctx, c, args)
			}
			took[i] = append(took[i], seconds)
			logf("bulk: round %d, %s, %s: %.2f s", round+1, kind.name, []string{"bare", "lsnode"}[i], seconds)
			return err
		})
		if err != nil {
			return err
		}
		megabytes := float64(bytes) / mega
		b.add(medianFigure("load "+kind.name+", bare SQLite", "MB/s",
			each(took[0], func(s float64) float64 { return megabytes / s })))
		b.add(ratioFigure("load "+kind.name+" until both followers show it, bare SQLite ÷ lsnode", took[0], took[1],
			atLeast("ratio", 0.6)))
	}
	b.addPeaks(c, bytes)
	return nil
}

// load runs the load application and returns its duration in seconds.
func (b *bench) load(args []string) (float64, error) {
	r, err := b.runApp("load", args...)
	return float64(r.Last-r.First) / 1e9, err
}

// loadVisible runs a load on the primary and returns the seconds from its start until its last row is
// visible on all followers.
func (b *bench) loadVisible(ctx context.Context, c *testcluster.Cluster, args []string) (float64, error) {
	r, err := b.runApp("load", append(args, "--db", c.Nodes[0].DB(testcluster.DatabaseName))...)
	if err != nil {
		return 0, err
	}
	for _, n := range c.Nodes[1:] {
		if err := waitVisible(ctx, n, r.Seq); err != nil {
			return 0, err
		}
	}
	return float64(app.Clock()-r.First) / 1e9, waitEqual(ctx, c)
}

// waitVisible polls n's replica until it contains the given row ID.
func waitVisible(ctx context.Context, n *testcluster.Node, row int64) error {
	conn, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	defer conn.Close()
	for limit := time.Now().Add(5 * time.Minute); ; {
		var last int64
		if err := conn.Row("SELECT coalesce(max(id), 0) FROM load", &last); err != nil {
			return fmt.Errorf("look for the last row on node %s: %w", n.Name, err)
		}
		if last >= row {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(limit) {
			return fmt.Errorf("wait for row %d on node %s: it has %d: %w", row, n.Name, last, ctx.Err())
		}
		time.Sleep(time.Millisecond)
	}
}

// peakLimit is the target for a follower's peak memory during a bulk insert, in MB. The target is a constant
// because memory use must not grow with the size of the insert. With default flags the benchmark inserts 256
// MB, so a follower that buffers the whole insert misses the target.
const peakLimit = 160

// addPeaks reports the peak memory use of the followers and of the primary.
func (b *bench) addPeaks(c *testcluster.Cluster, bytes int64) {
	var follower float64
	for _, n := range c.Nodes[1:] {
		follower = max(follower, float64(readUsage(n.PID()).peak)/mega)
	}
	b.add(figure{Name: fmt.Sprintf("peak memory of a follower, loads of %d MB", bytes/mega), Unit: "MB",
		Values: values{"max": follower}, Count: len(c.Nodes) - 1, Aims: []aim{atMost("max", peakLimit)}})
	b.add(figure{Name: "peak memory of the primary", Unit: "MB",
		Values: values{"max": float64(readUsage(c.Nodes[0].PID()).peak) / mega}, Count: 1})
}

// lastRow returns the highest row ID in the load table of db.
func (b *bench) lastRow(db string) (last int64, err error) {
	return queryNumber(db, "SELECT coalesce(max(id), 0) FROM load")
}

// queryNumber runs a query that returns one integer.
func queryNumber(db, query string) (n int64, err error) {
	conn, err := app.Open(db, app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := conn.Row(query, &n); err != nil {
		return 0, fmt.Errorf("run %q on %s: %w", query, db, err)
	}
	return n, nil
}
