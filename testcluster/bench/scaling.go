package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// loadResult holds the replication lags and resource use measured during one run under load.
type loadResult struct {
	lags               []int64
	primary, followers float64 // CPU use in percent of a core: that of the primary, and the sum over all followers.
	memory             float64 // the primary's memory, in MB
}

// underLoad writes to the first node at the given rate and measures resource use and replication lag. The
// last argument lists the indexes of the nodes whose lag is measured.
func (b *bench) underLoad(ctx context.Context, c *testcluster.Cluster, rate int, on []int) (l loadResult, err error) {
	var pids []int
	for _, n := range c.Nodes[1:] {
		pids = append(pids, n.PID())
	}
	primary := processes(c.Nodes[0])
	before, others, begun := readUsage(primary...), readUsage(pids...), time.Now()
	// The reader that measures lag pauses for a millisecond between polls, so that its polling does not
	// outweigh the work being measured.
	l.lags, err = b.lagOn(ctx, c, rate, on, time.Millisecond)
	took := time.Since(begun)
	after := readUsage(primary...)
	l.primary, l.followers = percent(before, after, took), percent(others, readUsage(pids...), took)
	l.memory = float64(after.rss) / mega
	return l, err
}

// lagOn measures replication lag on several nodes, one after another, while the first node commits at the given
// rate. The []int argument holds the indexes of the nodes to measure. lagOn returns all samples, in
// nanoseconds.
func (b *bench) lagOn(ctx context.Context, c *testcluster.Cluster, rate int, on []int,
	pause time.Duration) (all []int64, err error) {
	for _, i := range on {
		got, err := b.lagOnce(ctx, lagConfig{firstDB(c), c.Nodes[i].DB(testcluster.DatabaseName), rate, "normal", pause})
		if err != nil {
			return nil, err
		}
		all = append(all, got...)
	}
	return all, nil
}

// addLoadResults reports the results of all rounds of one configuration.
func (b *bench) addLoadResults(name string, all []loadResult, aims ...aim) {
	var lags []int64
	for _, l := range all {
		lags = append(lags, l.lags...)
	}
	b.add(figure{Name: name + ": lag", Unit: "ms", Values: percentiles(lags, time.Millisecond), Count: len(lags), Aims: aims})
	b.add(medianFigure(name+": CPU of the primary", "% of a core", each(all, func(l loadResult) float64 { return l.primary })))
	b.add(medianFigure(name+": CPU of all followers", "% of a core", each(all, func(l loadResult) float64 { return l.followers })))
	b.add(medianFigure(name+": memory of the primary", "MB", each(all, func(l loadResult) float64 { return l.memory })))
}

// busyDatabases is the maximum number of databases that receive background writes in the "databases" benchmark.
const busyDatabases = 10

// growDatabases measures the lag of one database at 50 commits per second as the total number of databases
// grows. Another 100 commits per second are spread over up to ten databases; the rest are idle.
func (b *bench) growDatabases(ctx context.Context) error {
	for _, n := range []int{1, 10, 100, 1000} {
		if n > b.Databases {
			b.skip(fmt.Sprintf("%d databases", n), "-databases is lower")
			continue
		}
		if err := b.withDatabases(ctx, n); err != nil {
			return fmt.Errorf("%d databases: %w", n, err)
		}
	}
	return nil
}

func (b *bench) withDatabases(ctx context.Context, n int) error {
	c, err := b.manyDatabases(ctx, fmt.Sprintf("databases-%d", n), n, testcluster.Options{Nonvoters: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.warm(ctx, c); err != nil {
		return err
	}
	spread, err := b.apps.Start("spread", "--db", filepath.Dir(firstDB(c)), "--rate", "100", "--among",
		fmt.Sprint(busyDatabases))
	if err != nil {
		return err
	}
	defer spread.Kill()
	var all []loadResult
	for round := range b.Rounds {
		l, err := b.underLoad(ctx, c, 50, []int{1 + round%2})
		if err != nil {
			return err
		}
		all = append(all, l)
	}
	if _, err := spread.Finish(); err != nil {
		return err
	}
	b.addLoadResults(fmt.Sprintf("%d databases, two followers, 150 commits/s", n), all)
	return nil
}

// growFollowers measures replication lag at 100 commits per second as the number of followers grows. It fails
// if a follower is not streaming from the primary after the measurements.
func (b *bench) growFollowers(ctx context.Context) error {
	perFollower := map[int]float64{}
	for _, n := range []int{1, 4, 16, 50} {
		if n > b.Followers {
			b.skip(fmt.Sprintf("%d followers", n), "-followers is lower")
			continue
		}
		all, err := b.withFollowers(ctx, n)
		if err != nil {
			return fmt.Errorf("%d followers: %w", n, err)
		}
		aims := []aim(nil)
		if n == 50 {
			aims = []aim{atMost("p99", 50)}
		}
		b.addLoadResults(fmt.Sprintf("%d followers, 100 commits/s", n), all, aims...)
		perFollower[n] = median(each(all, func(l loadResult) float64 { return l.primary })) / float64(n)
	}
	if few, many := perFollower[4], perFollower[50]; few > 0 && many > 0 {
		b.add(figure{Name: "CPU of the primary for each follower, of 50 ÷ of 4", Unit: "ratio",
			Values: values{"ratio": many / few},
			Count:  b.Rounds, Aims: []aim{atMost("ratio", 1)}})
	}
	return nil
}

func (b *bench) withFollowers(ctx context.Context, n int) ([]loadResult, error) {
	c, err := b.cluster(fmt.Sprintf("followers-%d", n), testcluster.Options{Size: 1 + n, Nonvoters: true})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	limited, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if err := c.Start(limited); err != nil {
		return nil, err
	}
	if err := b.warm(ctx, c); err != nil {
		return nil, err
	}
	var all []loadResult
	for range b.Rounds {
		l, err := b.underLoad(ctx, c, 100, slices.Compact([]int{1, 1 + n/2, n}))
		if err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	return all, b.checkStreaming(ctx, c)
}

// checkStreaming queries all followers concurrently and returns an error if any is not streaming.
func (b *bench) checkStreaming(ctx context.Context, c *testcluster.Cluster) error {
	errs := make([]error, len(c.Nodes)-1)
	var wg sync.WaitGroup
	for i, n := range c.Nodes[1:] {
		wg.Go(func() {
			s, err := n.Status(ctx)
			if err == nil && !testcluster.IsFollowing(s) {
				err = fmt.Errorf("node %s does not stream: %s", n.Name, s.Database(testcluster.DatabaseName).State)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	i := slices.IndexFunc(errs, func(err error) bool { return err != nil })
	if i >= 0 {
		return errs[i]
	}
	return nil
}

// growSize measures lag at 500 commits per second as the database size grows.
func (b *bench) growSize(ctx context.Context) error {
	for _, mb := range []int64{10, 100, 1024, 4096} {
		if mb > b.SizeMB {
			b.skip(fmt.Sprintf("%d MB", mb), "-mb is lower")
			continue
		}
		if err := b.withSize(ctx, mb); err != nil {
			return fmt.Errorf("%d MB: %w", mb, err)
		}
	}
	return nil
}

func (b *bench) withSize(ctx context.Context, mb int64) error {
	c, err := b.cluster(fmt.Sprintf("%d-mb", mb), testcluster.Options{Nonvoters: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.fill(firstDB(c), mb*mega); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	if err := c.Start(limited); err != nil {
		return err
	}
	if err := b.warm(ctx, c); err != nil {
		return err
	}
	var all []loadResult
	for round := range b.Rounds {
		l, err := b.underLoad(ctx, c, 500, []int{1 + round%2})
		if err != nil {
			return err
		}
		all = append(all, l)
	}
	b.addLoadResults(fmt.Sprintf("%d MB, two followers, 500 commits/s", mb), all)
	return nil
}
