package main

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// readRows is the number of rows that the "reads" benchmark loads into each database for its readers to query.
const readRows = 20_000

// reads measures a full-speed reader on a follower while the primary commits 1,000 times per second. The
// baseline is a reader on a database without lsnode, which a second application writes at the same rate. Both
// writers run throughout, so both readers see the same machine load.
//
// A third reader uses a database without writes. It shows how much reads slow down merely because each commit
// invalidates SQLite's page cache.
func (b *bench) reads(ctx context.Context) error {
	plain, err := b.plain("plain")
	if err != nil {
		return err
	}
	still, err := b.plain("still")
	if err != nil {
		return err
	}
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	primary := c.Nodes[0].DB(testcluster.DatabaseName)
	for _, db := range []string{primary, plain, still} {
		if _, err := b.runApp("load", "--db", db, "--grow-to", fmt.Sprint(200*readRows)); err != nil {
			return err
		}
	}
	if err := waitEqual(ctx, c); err != nil {
		return err
	}
	for _, db := range []string{primary, plain} {
		writer, err := b.apps.Start("stamp", "--db", db, "--rate", "1000", "--every", "50ms")
		if err != nil {
			return err
		}
		defer writer.Kill()
		if err := waitReport(ctx, writer, func(r app.Report) bool { return r.Count > 100 }); err != nil {
			return err
		}
	}
	names := []string{"plain database", "follower", "plain database at rest"}
	dbs := []string{plain, c.Nodes[1].DB(testcluster.DatabaseName), still}
	rates := make([][]float64, len(dbs))
	err = b.shortRounds(len(dbs), func(round, i int) error {
		r, err := b.runApp("lookup", "--db", dbs[i], "--for", (2 * b.Time / shortRoundsFactor).String())
		if err != nil {
			return err
		}
		rate, err := perSecond(r)
		rates[i] = append(rates[i], rate)
		logf("reads: round %d, %s: %.0f/s", round+1, names[i], rate)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure("reads of a plain database under 1,000 commits/s", "/s", rates[0]))
	b.add(ratioFigure("reads of a follower under 1,000 commits/s ÷ of a plain database under as many", rates[1], rates[0],
		atLeast("ratio", 0.95)))
	b.add(ratioFigure("reads of a follower under 1,000 commits/s ÷ of a plain database at rest", rates[1], rates[2]))
	return nil
}
