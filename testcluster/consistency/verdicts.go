package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// verdicts holds the verdict on each workload.
type verdicts map[*workload]model.Verdict

func (vs verdicts) add(w *workload, v model.Verdict) {
	sum := vs[w]
	sum.Add(v)
	vs[w] = sum
}

func (vs verdicts) workloads() []*workload {
	return slices.SortedFunc(maps.Keys(vs), func(a, b *workload) int { return strings.Compare(a.name, b.name) })
}

// promised returns the sum of the verdicts, without the controls.
func (vs verdicts) promised() (sum model.Verdict) {
	for w, v := range vs {
		if !w.control {
			sum.Add(v)
		}
	}
	return sum
}

// err returns nil if there is evidence for every promise, and every control has failed.
func (vs verdicts) err() error {
	var errs []error
	for _, w := range vs.workloads() {
		if w.control && len(vs[w].Violations) == 0 {
			errs = append(errs, fmt.Errorf("the control %s did not fail, so the fault or the model is too weak", w.name))
		} else if err := vs[w].Err(); err != nil && !w.control {
			errs = append(errs, fmt.Errorf("%s: %w", w.name, err))
		}
	}
	return errors.Join(errs...)
}

// String returns a line for each workload.
func (vs verdicts) String() string {
	var b strings.Builder
	for _, w := range vs.workloads() {
		fmt.Fprintf(&b, "  %-23s %s", w.name, counts(vs[w]))
		if w.control {
			b.WriteString(" (a control, which must fail)")
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func counts(v model.Verdict) string {
	return fmt.Sprintf("%d judged operations (%d writes), %d histories, %d undecided, %d violations",
		v.Judged, v.Writes, v.Histories, v.Undecided, len(v.Violations))
}
