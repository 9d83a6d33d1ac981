package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// contender is one configuration in a comparison: a database, with or without a replicator attached.
type contender struct {
	name string
	db   string
	// aims holds this configuration's performance targets. Each target is a ratio to the benchmark's baseline,
	// such as SQLite without replication.
	aims []aim
}

// replicator is a contender that can start repeatedly, each time with a new database and new processes.
type replicator struct {
	contender
	// start creates its files in the named directory of the running benchmark.
	start func(ctx context.Context, dir string) (db string, stop func(), err error)
}

// burstsPerSustainedRound keeps the long measurements from dominating the duration of the "rate" benchmark.
const burstsPerSustainedRound = 5

// rate measures commits per second at full speed with bare SQLite, with several lsnode configurations, and
// with Litestream. A short burst can end before a replicator does its periodic work, so rate also measures a minute.
func (b *bench) rate(ctx context.Context) error {
	all := b.replicators()
	if err := b.freshRates(ctx, "commits in a burst", all, b.Rounds, b.Time); err != nil {
		return err
	}
	rounds := (b.Rounds + burstsPerSustainedRound - 1) / burstsPerSustainedRound
	return b.freshRates(ctx, "sustained commits", all, rounds, min(b.Span, time.Minute))
}

// replicators returns the contenders of the "rate" benchmark. The first is bare SQLite.
func (b *bench) replicators() []replicator {
	all := []replicator{{contender{name: "bare SQLite"}, b.startBare}}
	for _, kind := range []struct {
		name    string
		size    int
		archive bool
		aim     float64
	}{
		{"lsnode without followers", 1, false, 0.92},
		{"lsnode with a local archive", 1, true, 0.92},
		{"lsnode with two followers", 3, false, 0.85},
		{"lsnode with two followers and a local archive", 3, true, 0.85},
	} {
		if why := b.lacks("run", "--archive"); kind.archive && why != "" {
			b.skip(kind.name, why)
			continue
		}
		start := func(ctx context.Context, dir string) (string, func(), error) {
			o := testcluster.Options{Size: kind.size}
			if kind.archive {
				o.Args = []string{"--archive", "file://" + b.partPath(dir+"/archive")}
			}
			c, err := b.startCluster(ctx, dir, o)
			if err != nil {
				return "", nil, err
			}
			return firstDB(c), func() { c.Close() }, nil
		}
		all = append(all, replicator{contender{name: kind.name, aims: []aim{atLeast("ratio", kind.aim)}}, start})
	}
	if b.Against != "" { // Litestream's rate depends on neither binary
		return all
	}
	return append(all, replicator{contender{name: "Litestream"}, b.startLitestream})
}

func (b *bench) startBare(_ context.Context, dir string) (db string, stop func(), err error) {
	db, err = b.plain(dir)
	return db, func() {}, err
}

func (b *bench) startLitestream(ctx context.Context, dir string) (db string, stop func(), err error) {
	if db, err = b.plain(dir); err != nil {
		return "", nil, err
	}
	stop, err = b.litestreamReplicate(ctx, "file://"+b.partPath(dir+"/replica"), db)
	return db, stop, err
}

// freshRates compares commit rates with only one replicator running at a time. Every measurement starts from a new
// database, so the result does not depend on the number of rounds.
func (b *bench) freshRates(ctx context.Context, label string, all []replicator, rounds int, length time.Duration) error {
	const dir = "round"
	var contenders []contender
	for _, r := range all {
		contenders = append(contenders, r.contender)
	}
	return b.compareCommitRates(label, contenders, rounds, func(i int) (float64, error) {
		if err := os.RemoveAll(b.partPath(dir)); err != nil {
			return 0, err
		}
		db, stop, err := all[i].start(ctx, dir)
		if err != nil {
			return 0, err
		}
		defer stop()
		return b.commitRate(db, length)
	})
}

// rates compares the commit rates of configurations that keep running between the rounds.
func (b *bench) rates(all []contender) error {
	return b.compareCommitRates("commits", all, b.Rounds, func(i int) (float64, error) { return b.commitRate(all[i].db, b.Time) })
}

// commitRate returns the commits per second of one writer at full speed.
func (b *bench) commitRate(db string, length time.Duration) (float64, error) {
	r, err := b.runApp("insert", "--db", db, "--for", length.String())
	if err != nil {
		return 0, err
	}
	return perSecond(r)
}

// compareCommitRates reports the rate of all[0], and the rates of the others as ratios to it.
func (b *bench) compareCommitRates(label string, all []contender, rounds int, measure func(i int) (float64, error)) error {
	rates := make([][]float64, len(all))
	err := b.manyRounds(rounds, len(all), func(round, i int) error {
		rate, err := measure(i)
		if err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
		rates[i] = append(rates[i], rate)
		logf("%s: round %d, %s: %.0f/s", label, round+1, all[i].name, rate)
		return nil
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(label+", "+all[0].name, "/s", rates[0]))
	for i, c := range all[1:] {
		b.add(ratioFigure(label+", "+c.name+" ÷ "+all[0].name, rates[i+1], rates[0], c.aims...))
	}
	return nil
}
