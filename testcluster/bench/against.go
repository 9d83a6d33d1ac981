package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// trial holds the figures that one round of a benchmark has produced for each binary. Index 0 is the binary under
// test, and index 1 the binary that -against names.
type trial [2][]figure

// measureAgainst runs a benchmark on both binaries. Each round runs one round of the benchmark per binary, with new
// processes and files, and the order alternates. Differences between processes thus widen the confidence interval
// instead of passing for a difference between the binaries.
func (b *bench) measureAgainst(ctx context.Context, p part) error {
	b.part = p.name
	binaries := [2]string{b.binary, b.Against}
	var trials []trial
	errNothing := errors.New("the benchmark was skipped")
	err := b.rounds(len(binaries), func(round, i int) error {
		if round == len(trials) {
			trials = append(trials, trial{})
		}
		logf("%s: round %d of %d with %s", p.name, round+1, b.Rounds, binaries[i])
		one := b.oneRound(binaries[i])
		if err := errors.Join(one.measure(ctx, p), ctx.Err()); err != nil {
			return fmt.Errorf("%s: %w", binaries[i], err)
		}
		trials[round][i] = one.report.Figures
		for _, s := range one.report.Skipped {
			if !slices.Contains(b.report.Skipped, s) {
				b.report.Skipped = append(b.report.Skipped, s)
			}
		}
		if i == 0 && len(one.report.Figures) == 0 {
			return errNothing
		}
		return os.RemoveAll(b.partPath("")) // a skipped benchmark leaves its files
	})
	b.addTrials(trials)
	if errors.Is(err, errNothing) {
		return nil
	}
	return err
}

// oneRound returns a bench with an empty report that runs a single round on the given binary. Each round gets its share
// of the failovers.
func (b *bench) oneRound(binary string) *bench {
	one := *b
	share := func(n int) int { return (n + b.Rounds - 1) / b.Rounds }
	one.binary, one.report = binary, report{Machine: b.report.Machine}
	one.Rounds, one.Runs, one.Handovers, one.Failures = 1, share(b.Runs), share(b.Handovers), share(b.Failures)
	return &one
}

// addTrials reports the figures of the binary under test over all rounds, and compares them with the other binary's.
func (b *bench) addTrials(trials []trial) {
	var names []string
	for _, t := range trials {
		for _, f := range t[0] {
			if !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}
	for _, name := range names {
		var own []figure
		var pairs [][2]values
		for _, t := range trials {
			named := func(f figure) bool { return f.Name == name }
			i, j := slices.IndexFunc(t[0], named), slices.IndexFunc(t[1], named)
			if i >= 0 {
				own = append(own, t[0][i])
			}
			if i >= 0 && j >= 0 {
				pairs = append(pairs, [2]values{t[0][i].Values, t[1][j].Values})
			}
		}
		merged := merge(own)
		b.add(merged)
		for _, kind := range comparedKinds(merged.Values) {
			c := comparison{Part: b.part, Name: name, Kind: kind, Unit: merged.Unit}
			for _, pair := range pairs {
				this, ok := pair[0][kind]
				if other, both := pair[1][kind]; ok && both {
					c.This, c.Other = append(c.This, this), append(c.Other, other)
				}
			}
			if len(c.This) == 0 {
				b.skip(name+": comparison", "no round has this figure for both binaries")
				break
			}
			b.report.Comparisons = append(b.report.Comparisons, c)
		}
	}
}

// merge combines the rounds of one figure, mostly by their median. An upper limit on anything but a typical value, such
// as on p99 or on lost writes, applies to the worst round.
func merge(rounds []figure) figure {
	all := figure{Name: rounds[0].Name, Unit: rounds[0].Unit, Aims: rounds[0].Aims, Values: values{}}
	byKind := map[string][]float64{}
	for _, f := range rounds {
		all.Count, all.Rounds = all.Count+f.Count, append(all.Rounds, f.Rounds...)
		for kind, v := range f.Values {
			byKind[kind] = append(byKind[kind], v)
		}
	}
	for kind, v := range byKind {
		limited := slices.ContainsFunc(all.Aims, func(a aim) bool { return a.Kind == kind && a.AtMost != nil })
		switch {
		case kind == "min":
			all.Values[kind] = slices.Min(v)
		case kind == "max", limited && !slices.Contains([]string{"mean", "median", "ratio", "p50"}, kind):
			all.Values[kind] = slices.Max(v)
		default:
			all.Values[kind] = median(v)
		}
	}
	return all
}

// comparedKinds returns the statistics by which two binaries are compared. The extremes count only if there is no other.
func comparedKinds(v values) []string {
	if central := slices.DeleteFunc(sortedKeys(v), func(k string) bool { return k == "min" || k == "max" }); len(central) > 0 {
		return central
	}
	return sortedKeys(v)
}
