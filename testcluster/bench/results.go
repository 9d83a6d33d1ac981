package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// values holds the statistics of one measurement by name, such as "p50", "ratio" or "median".
type values map[string]float64

// kinds is the order in which statistics are printed. Any others follow alphabetically.
var kinds = []string{"ratio", "median", "p50", "p99", "p99.99", "min", "max"}

// figure is one benchmark result together with its targets.
type figure struct {
	Part   string    `json:"part"`
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Values values    `json:"values"`
	Rounds []float64 `json:"rounds,omitempty"` // One value per round, such as that round's ratio or median.
	Count  int       `json:"count"`            // number of samples
	Aims   []aim     `json:"aims,omitempty"`
	Met    *bool     `json:"met,omitempty"` // whether all targets were met; nil if there are none
}

// aim is a target: an upper or lower limit for one statistic.
type aim struct {
	Kind    string   `json:"kind"`
	AtMost  *float64 `json:"at_most,omitempty"`
	AtLeast *float64 `json:"at_least,omitempty"`
}

func atMost(kind string, limit float64) aim  { return aim{Kind: kind, AtMost: &limit} }
func atLeast(kind string, limit float64) aim { return aim{Kind: kind, AtLeast: &limit} }

// met reports whether v meets the target. A missing or NaN statistic does not.
func (a aim) met(v values) bool {
	got, ok := v[a.Kind]
	switch {
	case !ok || math.IsNaN(got):
		return false
	case a.AtMost != nil:
		return got <= *a.AtMost
	default:
		return got >= *a.AtLeast
	}
}

// String formats the target, for example as "p50 <= 1".
func (a aim) String() string {
	if a.AtMost != nil {
		return fmt.Sprintf("%s <= %v", a.Kind, *a.AtMost)
	}
	return fmt.Sprintf("%s >= %v", a.Kind, *a.AtLeast)
}

// evaluate sets f.Met if the figure has any targets.
func (f *figure) evaluate() {
	if len(f.Aims) == 0 {
		return
	}
	met := !slices.ContainsFunc(f.Aims, func(a aim) bool { return !a.met(f.Values) })
	f.Met = &met
}

// text formats the values for display.
func (f *figure) text() string {
	var parts []string
	rest := sortedKeys(f.Values)
	for _, kind := range append(slices.Clone(kinds), rest...) {
		v, ok := f.Values[kind]
		if ok && (slices.Contains(rest, kind)) {
			parts = append(parts, fmt.Sprintf("%s %.4g", kind, v))
			rest = slices.DeleteFunc(rest, func(k string) bool { return k == kind })
		}
	}
	return strings.Join(parts, "  ")
}

// spread formats the lowest round, the quartiles and the highest round. It is empty for fewer than two rounds.
func (f *figure) spread() string {
	if len(f.Rounds) < 2 {
		return ""
	}
	s := slices.Sorted(slices.Values(f.Rounds))
	return fmt.Sprintf("%.4g [%.4g to %.4g] %.4g", s[0], quantile(s, 0.25), quantile(s, 0.75), s[len(s)-1])
}

func sortedKeys(v values) []string {
	keys := make([]string, 0, len(v))
	for k := range v {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// percentiles returns the p50, p99 and maximum of samples, divided by unit. It includes p99.99 only if
// there are at least 10,000 samples.
func percentiles(samples []int64, unit time.Duration) values {
	s := slices.Sorted(slices.Values(samples))
	v := values{
		"p50": quantile(s, 0.50) / float64(unit),
		"p99": quantile(s, 0.99) / float64(unit),
		"max": quantile(s, 1) / float64(unit),
	}
	if len(s) >= 10_000 {
		v["p99.99"] = quantile(s, 0.9999) / float64(unit)
	}
	return v
}

// quantile returns the nearest-rank q-quantile of sorted, or 0 if sorted is empty.
func quantile[T int64 | float64](sorted []T, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := int(math.Ceil(q*float64(len(sorted))-1e-9)) - 1
	return float64(sorted[min(max(i, 0), len(sorted)-1)])
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// ratios divides each element of the first slice by the corresponding element of the second. It skips zero
// divisors, and elements that have no counterpart.
func ratios(of, by []float64) []float64 {
	var out []float64
	for i := range min(len(of), len(by)) {
		if by[i] != 0 {
			out = append(out, of[i]/by[i])
		}
	}
	return out
}

// each calls f on every element of the slice and returns the results.
func each[T any](all []T, f func(T) float64) []float64 {
	out := make([]float64, len(all))
	for i, one := range all {
		out[i] = f(one)
	}
	return out
}

// ratioFigure divides each round's value in the first slice by the same round's value in the second. It returns
// a benchmark result with the median, minimum and maximum of these ratios.
func ratioFigure(name string, of, by []float64, aims ...aim) figure {
	r := ratios(of, by)
	if len(r) == 0 {
		return figure{Name: name, Aims: aims, Values: values{}}
	}
	return figure{
		Name: name, Unit: "ratio", Rounds: r, Count: len(r), Aims: aims,
		Values: values{"ratio": median(r), "min": slices.Min(r), "max": slices.Max(r)},
	}
}

// runsFigure returns a benchmark result with the percentiles of the given durations, each of which is one round.
func runsFigure(name string, nanoseconds []int64, aims ...aim) figure {
	return figure{
		Name: name, Unit: "ms", Values: percentiles(nanoseconds, time.Millisecond), Count: len(nanoseconds), Aims: aims,
		Rounds: each(nanoseconds, func(n int64) float64 { return float64(n) / float64(time.Millisecond) }),
	}
}

// medianFigure returns a benchmark result with the median, minimum and maximum of the per-round values.
func medianFigure(name, unit string, rounds []float64, aims ...aim) figure {
	if len(rounds) == 0 {
		return figure{Name: name, Unit: unit, Aims: aims, Values: values{}}
	}
	return figure{
		Name: name, Unit: unit, Rounds: rounds, Count: len(rounds), Aims: aims,
		Values: values{"median": median(rounds), "min": slices.Min(rounds), "max": slices.Max(rounds)},
	}
}
