package main

import (
	"fmt"
	"math"
	"slices"

	"golang.org/x/perf/benchmath"
)

const (
	// confidence is the level of a comparison's interval.
	confidence = 0.95
	// minPairs is the number of rounds below which a comparison has no interval. Two rounds of a coarse count often
	// agree exactly, which would make any difference look certain.
	minPairs = 3
)

// The verdicts of a comparison. Whether a higher value is better depends on the figure.
const (
	higher       = "HIGHER"
	lower        = "LOWER"
	noDifference = "no difference"
	inconclusive = "inconclusive"
)

// comparison relates one statistic of a figure to that of the binary that -against names.
type comparison struct {
	Part string `json:"part"`
	Name string `json:"name"`
	Kind string `json:"kind"`
	Unit string `json:"unit"`
	// This and Other have one value per round.
	This  []float64 `json:"this"`
	Other []float64 `json:"other"`

	// Change is the geometric mean of the rounds' ratios This ÷ Other. If Absolute is set, a value is not positive, and
	// Change is the mean of the differences instead.
	Change   float64     `json:"change"`
	Absolute bool        `json:"absolute,omitempty"`
	Interval *[2]float64 `json:"interval,omitempty"` // confidence interval of Change; nil with too few rounds
	Verdict  string      `json:"verdict"`
}

// evaluate sets the results. The two values of a round form a pair, which cancels out slow changes in the machine's
// speed.
//
// One interval in twenty excludes "no change" by chance, and a run has many. So a difference counts only if it also
// holds at the level that Bonferroni's correction requires for the given number of comparisons. A binary compared with
// itself then shows any difference in at most one run out of twenty.
func (c *comparison) evaluate(comparisons int) {
	c.Absolute = min(slices.Min(c.This), slices.Min(c.Other)) <= 0
	scale, unscale := math.Log, math.Exp
	if c.Absolute {
		scale = func(v float64) float64 { return v }
		unscale = scale
	}
	changes := make([]float64, len(c.This))
	for i := range changes {
		changes[i] = scale(c.This[i]) - scale(c.Other[i])
	}
	sample := benchmath.NewSample(changes, &benchmath.DefaultThresholds)
	s := benchmath.AssumeNormal.Summary(sample, confidence)
	c.Change, c.Verdict = unscale(s.Center), inconclusive
	if len(changes) < minPairs {
		return
	}
	c.Interval = &[2]float64{unscale(s.Lo), unscale(s.Hi)}
	switch strict := benchmath.AssumeNormal.Summary(sample, 1-(1-confidence)/float64(comparisons)); {
	case strict.Lo > 0:
		c.Verdict = higher
	case strict.Hi < 0:
		c.Verdict = lower
	case s.Lo <= 0 && s.Hi >= 0:
		c.Verdict = noDifference
	}
}

// text formats the change and its interval, for example as "0.912 (0.874 to 0.951)".
func (c *comparison) text() string {
	format := "%.3f"
	if c.Absolute {
		format = "%+.3g"
	}
	if c.Interval == nil {
		return fmt.Sprintf(format+" (an interval needs %d rounds)", c.Change, minPairs)
	}
	return fmt.Sprintf(format+" ("+format+" to "+format+")", c.Change, c.Interval[0], c.Interval[1])
}
