package main

import (
	"context"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/testcluster"
)

// latency measures commit latency at a moderate rate, and the slowest commit when three writers saturate
// the database.
func (b *bench) latency(ctx context.Context) error {
	bare, err := b.plain("bare")
	if err != nil {
		return err
	}
	alone, err := b.startCluster(ctx, "alone", testcluster.Options{Size: 1})
	if err != nil {
		return err
	}
	defer alone.Close()
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.paced([]contender{
		{name: "bare SQLite", db: bare},
		{name: "lsnode", db: firstDB(c), aims: []aim{atMost("ratio", 1.1)}},
		{name: "lsnode without followers", db: firstDB(alone)},
	}); err != nil {
		return err
	}
	return b.saturated([]string{bare, firstDB(c)})
}

// The paced method measures commit latency at 1,000 commits per second, with and without lsnode. The first
// contender must be bare SQLite, the baseline. The second must be lsnode, whose tail latency is also reported.
func (b *bench) paced(all []contender) error {
	p50, p99 := make([][]float64, len(all)), make([][]float64, len(all))
	var samples []int64
	// The 99.99th percentile needs at least 10,000 commits, so triple the usual measuring time per
	// configuration. The usual time is b.Rounds multiplied by b.Time.
	err := b.shortRounds(len(all), func(round, i int) error {
		r, err := b.runApp("insert", "--db", all[i].db, "--rate", "1000", "--for", (3 * b.Time / shortRoundsFactor).String())
		if err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
		s := percentiles(r.Values, 1e6)
		p50[i], p99[i] = append(p50[i], s["p50"]), append(p99[i], s["p99"])
		if i == 1 {
			samples = append(samples, r.Values...)
		}
		logf("latency: round %d, %s: %s ms", round+1, all[i].name, (&figure{Values: s}).text())
		return nil
	})
	if err != nil {
		return err
	}
	for i, c := range all[1:] {
		b.add(ratioFigure("median commit at 1,000/s, "+c.name+" ÷ "+all[0].name, p50[i+1], p50[0], c.aims...))
	}
	b.add(ratioFigure("p99 of commits at 1,000/s, lsnode ÷ bare SQLite", p99[1], p99[0], atMost("ratio", 1.5)))
	slow := figure{Name: "commits at 1,000/s with lsnode", Unit: "ms", Values: percentiles(samples, 1e6), Count: len(samples)}
	if _, ok := slow.Values["p99.99"]; ok {
		slow.Aims = []aim{atMost("p99.99", 25)}
	}
	b.add(slow)
	return nil
}

// saturated compares the slowest commit of three full-speed writers on dbs[0] (bare SQLite) and dbs[1]
// (lsnode).
func (b *bench) saturated(dbs []string) error {
	var worst, total [2][]float64
	busy := 0.0
	// A writer that waits for SQLite's write lock sleeps for up to 100 ms between attempts, and other writers
	// can take the lock in the meantime. The duration of the slowest commit therefore depends on luck, and
	// varies fourfold between rounds. Run more rounds to compensate.
	rounds := 4 * b.Rounds
	err := b.manyRounds(rounds, len(dbs), func(round, i int) error {
		w, err := b.writers(dbs[i])
		if err != nil {
			return err
		}
		worst[i], total[i] = append(worst[i], w.worst), append(total[i], w.rate)
		if i == 1 {
			busy += float64(w.busy)
		}
		logf("latency: round %d, three writers, %s: worst %.1f ms, %d locked, %.0f/s", round+1, []string{"bare", "lsnode"}[i],
			w.worst, w.busy, w.rate)
		return nil
	})
	if err != nil {
		return err
	}
	b.add(ratioFigure("worst commit of three writers, lsnode ÷ bare SQLite", worst[1], worst[0], atMost("ratio", 1.5)))
	b.add(medianFigure("worst commit of three writers, bare SQLite", "ms", worst[0]))
	b.add(ratioFigure("commits of three writers, lsnode ÷ bare SQLite", total[1], total[0]))
	b.add(figure{Name: "\"database is locked\" after 5 s, three writers with lsnode", Unit: "times",
		Values: values{"max": busy}, Count: rounds, Aims: []aim{atMost("max", 0)}})
	return nil
}

// writeStats is the combined result of concurrent writers.
type writeStats struct {
	worst float64 // slowest commit, in ms
	rate  float64 // commits per second
	busy  int64
}

// writers runs three processes that write to db at full speed, and returns their combined result.
func (b *bench) writers(db string) (w writeStats, err error) {
	const writers = 3
	length := 2 * b.Time
	begun := make([]func() (writeStats, error), writers)
	for i := range begun {
		child, err := b.apps.Start("insert", "--db", db, "--for", length.String())
		if err != nil {
			return w, err
		}
		defer child.Kill()
		begun[i] = func() (writeStats, error) {
			r, err := child.Wait()
			if err != nil {
				return writeStats{}, err
			}
			rate, err := perSecond(r)
			return writeStats{float64(r.Slowest) / 1e6, rate, r.Busy}, err
		}
	}
	for _, wait := range begun {
		one, err := wait()
		if err != nil {
			return w, err
		}
		w.worst, w.rate, w.busy = max(w.worst, one.worst), w.rate+one.rate, w.busy+one.busy
	}
	return w, nil
}

// size returns the size of the file at path, or 0 if it cannot be determined.
func size(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}
