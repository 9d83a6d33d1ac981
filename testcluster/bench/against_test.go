package main

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestComparison(t *testing.T) {
	for name, test := range map[string]struct {
		this, other []float64
		among       int
		text, want  string
	}{
		"equal": {[]float64{3, 5, 4}, []float64{3, 5, 4}, 1, "1.000 (1.000 to 1.000)", noDifference},
		// The logarithms are 0.1, 0.2 and 0.3, so the interval is exp(0.2 ± 4.303 × 0.1 ÷ √3).
		"noisy":             {[]float64{math.Exp(0.1), math.Exp(0.2), math.Exp(0.3)}, []float64{1, 1, 1}, 1, "1.221 (0.953 to 1.566)", noDifference},
		"a drifting host":   {[]float64{90, 181, 44.8}, []float64{100, 200, 50}, 1, "0.900 (0.889 to 0.912)", lower},
		"alone":             {[]float64{110, 115, 120}, []float64{100, 100, 100}, 1, "1.149 (1.032 to 1.280)", higher},
		"one among many":    {[]float64{110, 115, 120}, []float64{100, 100, 100}, 50, "1.149 (1.032 to 1.280)", inconclusive},
		"no failures":       {[]float64{0, 0, 0}, []float64{0, 0, 0}, 1, "+0 (+0 to +0)", noDifference},
		"failures are gone": {[]float64{0, 0, 0}, []float64{5, 6, 7}, 1, "-6 (-8.48 to -3.52)", lower},
		"one round":         {[]float64{2}, []float64{1}, 1, "2.000 (an interval needs 3 rounds)", inconclusive},
	} {
		c := comparison{This: test.this, Other: test.other}
		if c.evaluate(test.among); c.text() != test.text || c.Verdict != test.want {
			t.Errorf("%s: got %s, %s; want %s, %s", name, c.text(), c.Verdict, test.text, test.want)
		}
	}
}

// Each simulated run has 10 figures and 20 rounds. The machine's speed varies by a third between rounds, and each
// measurement by another 5%.
func TestComparisonSeesTenPercentButNotNoise(t *testing.T) {
	const runs, figures, rounds = 200, 10, 20
	rng := rand.New(rand.NewPCG(1, 2))
	count := func(factor float64) (runsWithDifference, lowerFigures, covered int) {
		for range runs {
			different := false
			for range figures {
				var c comparison
				for range rounds {
					speed := 1 + rng.Float64()/3
					c.This = append(c.This, factor*speed*(1+0.05*rng.NormFloat64()))
					c.Other = append(c.Other, speed*(1+0.05*rng.NormFloat64()))
				}
				c.evaluate(figures)
				different = different || c.Verdict == lower || c.Verdict == higher
				if c.Verdict == lower {
					lowerFigures++
				}
				if c.Interval[0] <= factor && factor <= c.Interval[1] {
					covered++
				}
			}
			if different {
				runsWithDifference++
			}
		}
		return runsWithDifference, lowerFigures, covered
	}
	if wrong, _, _ := count(1); wrong > runs/10 {
		t.Errorf("a binary differs from itself in %d of %d runs", wrong, runs)
	}
	const all = runs * figures
	if _, seen, covered := count(0.9); seen < all*95/100 || covered < all*93/100 || covered > all*97/100 {
		t.Errorf("of %d losses of 10%%, %d were seen, and %d intervals cover the true ratio", all, seen, covered)
	}
}

func TestAgainstAlternatesBinaries(t *testing.T) {
	b := &bench{settings: settings{Rounds: 4, Runs: 10, Against: "old"}, binary: "new", dir: t.TempDir()}
	var order []string
	err := b.measureAgainst(t.Context(), part{name: "rate", run: func(b *bench, _ context.Context) error {
		if order = append(order, b.binary); b.Rounds != 1 || b.Runs != 3 {
			t.Errorf("a round has the settings %+v", b.settings)
		}
		rate := float64((len(order)+1)/2) * map[string]float64{"new": 90, "old": 100}[b.binary]
		b.add(medianFigure("commits", "/s", []float64{rate}, atLeast("min", 100)))
		if b.skip("rqlite", "not installed"); b.binary == "new" {
			b.add(medianFigure("a new feature", "/s", []float64{1}))
		}
		return nil
	}})
	if want := strings.Fields("new old old new new old old new"); err != nil || !slices.Equal(order, want) {
		t.Fatalf("ran %v, %v", order, err)
	}
	r := &b.report
	if f := r.Figures[0]; len(r.Figures) != 2 || !maps.Equal(f.Values, values{"median": 225, "min": 90, "max": 360}) || *f.Met || f.Count != 4 {
		t.Errorf("figures: %+v", r.Figures)
	}
	if len(r.Comparisons) != 1 || len(r.Skipped) != 2 {
		t.Errorf("comparisons %+v, skipped %+v", r.Comparisons, r.Skipped)
	}
	r.evaluateComparisons()
	var out bytes.Buffer
	if err := errors.Join(r.print(&out), r.save(b.dir+"/bench.json")); err != nil ||
		!strings.Contains(strings.Join(strings.Fields(out.String()), " "), "commits median 225 250 /s 4 0.900 (0.900 to 0.900) LOWER") {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestMergeKeepsTheWorstRoundOfALimit(t *testing.T) {
	aims := []aim{atMost("p50", 2), atMost("lost", 0)}
	got := merge([]figure{{Values: values{"p50": 1, "lost": 0}, Aims: aims}, {Values: values{"p50": 9, "lost": 1}},
		{Values: values{"p50": 2, "lost": 0}}})
	if want := (values{"p50": 2, "lost": 1}); !maps.Equal(got.Values, want) {
		t.Errorf("got %v, want %v", got.Values, want)
	}
}

func TestAgainstStopsAtSkipOrFailure(t *testing.T) {
	for _, test := range []struct {
		result error
		fails  bool
	}{{&skipError{"needs root"}, false}, {errors.New("broken"), true}} {
		b, calls := &bench{settings: settings{Rounds: 4, Against: "old"}, binary: "new", dir: t.TempDir()}, 0
		err := b.measureAgainst(t.Context(), part{name: "rate", run: func(*bench, context.Context) error { calls++; return test.result }})
		if calls != 1 || (err != nil) != test.fails || (len(b.report.Skipped) == 0) != test.fails {
			t.Errorf("%v: %d calls, error %v, skipped %v", test.result, calls, err, b.report.Skipped)
		}
	}
}
