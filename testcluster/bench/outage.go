package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/walstream"
)

const (
	outageMB       = 400 // size of the database, unless -mb is lower
	outageWorkload = "update10"
	outageRate     = 100 // commits per second
	outageLength   = 30 * time.Second
	// outagePatience is how long the writer continues after the outage, if the replica does not catch up.
	outagePatience = 90 * time.Second
)

// wanOutage stops a read replica whose link is half full, and measures how it catches up while the writer continues.
func (b *bench) wanOutage(ctx context.Context) error {
	size := min(b.SizeMB, outageMB)
	name := fmt.Sprintf("replica of %d MB on a half-full link, stopped for %v: ", size, outageLength)
	return b.withReplicas(ctx, 1, size, []string{outageWorkload}, func(c *testcluster.Cluster) error {
		all, err := b.costs(ctx, c, c.Nodes[1], outageWorkload, outageRate)
		if err != nil {
			return err
		}
		live := median(each(all, func(c cost) float64 { return c.received }))
		if err := c.Network.Throttle(2, int64(2*8*live*outageRate)); err != nil {
			return err
		}
		took, ratio, err := b.outage(ctx, c, live)
		if err != nil {
			return err
		}
		if took >= outagePatience {
			b.add(medianFigure(name+"still behind after", "s", []float64{took.Seconds()}, atMost("median", 60)))
			return nil
		}
		b.add(medianFigure(name+"current after", "s", []float64{took.Seconds()}, atMost("median", 60)))
		b.add(medianFigure(name+"bytes ÷ live bytes", "times", []float64{ratio}, atMost("median", 1.5)))
		return nil
	})
}

// outage returns the time from the replica's restart until it is current, or outagePatience has passed. It also
// returns the cost of the missed commits relative to live, the stream's bytes per commit. Everything that the
// replica receives counts toward that cost, except the live cost of later commits.
func (b *bench) outage(ctx context.Context, c *testcluster.Cluster, live float64) (took time.Duration, ratio float64, err error) {
	primary, replica := c.Nodes[0], c.Nodes[1]
	before, err := replica.Traffic()
	if err != nil {
		return 0, 0, err
	}
	if err := replica.Terminate(time.Minute); err != nil {
		return 0, 0, err
	}
	write := func(d time.Duration) (commits float64, err error) {
		r, err := b.runApp("workload", "--db", firstDB(c), "--mode", outageWorkload, "--rate", fmt.Sprint(outageRate),
			"--for", d.String())
		return float64(r.Count), err
	}
	missed, err := write(outageLength)
	if err != nil {
		return 0, 0, err
	}
	started, later := time.Now(), 0.0
	if err := replica.Start(); err != nil {
		return 0, 0, err
	}
	// The replica counts as current once it is less than a quarter of a second behind.
	for current := false; !current && took < outagePatience; took = time.Since(started) {
		commits, err := write(2 * time.Second)
		if err != nil {
			return 0, 0, err
		}
		later += commits
		p, err := primary.Status(ctx)
		if err != nil {
			return 0, 0, err
		}
		goal, err := walstream.ParseTXID(p.Database(testcluster.DatabaseName).TXID)
		if err != nil {
			return 0, 0, err
		}
		r, _ := replica.Status(ctx) // empty while the replica starts
		at, err := walstream.ParseTXID(r.Database(testcluster.DatabaseName).TXID)
		current = err == nil && at+outageRate/4 >= goal
		logf("wan: the replica is at commit %d of %d", uint64(at), uint64(goal))
	}
	after, err := replica.Traffic()
	return took, (float64(after.Received-before.Received)/live - later) / missed, err
}
