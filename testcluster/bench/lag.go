package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// lag measures the time from a commit until a reader on one of two followers sees it, at several commit
// rates and with PRAGMA synchronous set to NORMAL and to FULL.
func (b *bench) lag(ctx context.Context) error {
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.warm(ctx, c); err != nil {
		return err
	}
	kinds := []struct {
		rate int
		sync string
		aims []aim
	}{
		{50, "normal", lagAims(0.5, 2)}, {500, "normal", lagAims(0.5, 2)}, {5000, "normal", lagAims(1, 10)},
		{50, "full", lagAims(0.5, 2)}, {500, "full", lagAims(0.5, 2)}, {5000, "full", lagAims(1, 10)},
	}
	if err := b.wire(ctx, 50, 500); err != nil {
		return err
	}
	samples := make([][]int64, len(kinds))
	medians := make([][]float64, len(kinds))
	err = b.rounds(len(kinds), func(round, i int) error {
		got, err := b.lagOnce(ctx, lagConfig{
			from: c.Nodes[0].DB(testcluster.DatabaseName), to: c.Nodes[1+round%2].DB(testcluster.DatabaseName),
			rate: kinds[i].rate, sync: kinds[i].sync, pause: 20 * time.Microsecond,
		})
		if err != nil {
			return err
		}
		samples[i] = append(samples[i], got...)
		s := percentiles(got, time.Millisecond)
		medians[i] = append(medians[i], s["p50"])
		logf("lag: round %d, %d/s %s: %d seen, %.3f and %.3f ms", round+1, kinds[i].rate, kinds[i].sync, len(got), s["p50"],
			s["p99"])
		return nil
	})
	for i, k := range kinds {
		b.add(figure{
			Name: fmt.Sprintf("lag at %d commits/s, synchronous %s", k.rate, k.sync), Unit: "ms", Rounds: medians[i],
			Values: percentiles(samples[i], time.Millisecond), Count: len(samples[i]), Aims: k.aims,
		})
	}
	return err
}

func lagAims(p50, p99 float64) []aim { return []aim{atMost("p50", p50), atMost("p99", p99)} }

// warm prepares a lag measurement: it creates the table "stamp", commits 200 rows and waits until every
// node has them.
func (b *bench) warm(ctx context.Context, c *testcluster.Cluster) error {
	if _, err := b.runApp("stamp", "--db", c.Nodes[0].DB(testcluster.DatabaseName), "--count", "200"); err != nil {
		return err
	}
	return waitEqual(ctx, c)
}

// waitEqual waits up to a minute for all nodes to have the same database state.
func waitEqual(ctx context.Context, c *testcluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := c.WaitEqual(ctx, testcluster.DatabaseName)
	return err
}

// lagConfig configures one lag measurement. A writer commits rows to the database at path "from", and a
// watcher waits for them in the replica at path "to".
type lagConfig struct {
	from, to string
	rate     int
	sync     string
	pause    time.Duration // poll interval of the process that reads the replica
}

func (b *bench) lagOnce(ctx context.Context, l lagConfig) ([]int64, error) {
	watch, err := b.apps.Start("watch", "--db", l.to, "--every", "10ms", "--pause", l.pause.String())
	if err != nil {
		return nil, err
	}
	defer watch.Kill()
	if err := waitReport(ctx, watch, func(r app.Report) bool { return r.Count > 0 }); err != nil {
		return nil, err
	}
	done, err := b.runApp("stamp", "--db", l.from, "--rate", fmt.Sprint(l.rate), "--for", b.Time.String(), "--sync", l.sync)
	if err != nil {
		return nil, err
	}
	return collectLags(ctx, watch, done)
}

// collectLags waits until the "watch" application, which reads a replica, has seen every committed row. It then
// stops the application and returns each row's replication lag in nanoseconds.
func collectLags(ctx context.Context, watch *app.Child, done app.Report) ([]int64, error) {
	if err := waitReport(ctx, watch, func(r app.Report) bool { return r.Seq >= done.Seq }); err != nil {
		return nil, err
	}
	seen, err := watch.Finish()
	if err != nil {
		return nil, err
	}
	return lags(done, seen)
}

// lags compares the reports of a writer and of a reader on a replica. For each row, it returns the nanoseconds
// from the commit until the reader first saw the row. A row seen before its COMMIT returned has a lag of zero.
func lags(committed, seen app.Report) ([]int64, error) {
	n := len(committed.Values)
	if seen.Seq != committed.Seq || len(seen.Values) < n {
		return nil, fmt.Errorf("join lags: %d rows up to %d were committed, %d up to %d seen",
			n, committed.Seq, len(seen.Values), seen.Seq)
	}
	at := seen.Values[len(seen.Values)-n:]
	lags := make([]int64, n)
	for i := range lags {
		lags[i] = max(0, at[i]-committed.Values[i])
	}
	return lags, nil
}
