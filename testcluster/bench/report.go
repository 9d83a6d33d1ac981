package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
)

// report holds the results of a benchmark run.
type report struct {
	Machine     machine      `json:"machine"`
	Settings    settings     `json:"settings"`
	Figures     []figure     `json:"figures"`
	Comparisons []comparison `json:"comparisons,omitempty"` // with the binary that -against names
	Skipped     []skip       `json:"skipped,omitempty"`
}

// skip records a skipped measurement and the reason.
type skip struct {
	Part   string `json:"part"`
	What   string `json:"what"`
	Reason string `json:"reason"`
}

// evaluateComparisons completes the comparisons, whose verdicts depend on their total number.
func (r *report) evaluateComparisons() {
	for i := range r.Comparisons {
		r.Comparisons[i].evaluate(len(r.Comparisons))
	}
}

// print writes the results as a table, including missed targets and skipped measurements. A second table has the
// comparisons, if any.
func (r *report) print(w io.Writer) error {
	fmt.Fprintln(w, r.Machine)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "part\tmeasured\tvalues\trounds: min [middle half] max\tunit\tsamples\taim\t")
	for _, f := range r.Figures {
		aims, verdict := "", ""
		for i, a := range f.Aims {
			if i > 0 {
				aims += ", "
			}
			aims += a.String()
		}
		if f.Met != nil {
			verdict = map[bool]string{true: "met", false: "MISSED"}[*f.Met]
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n", f.Part, f.Name, f.text(), f.spread(), f.Unit, f.Count, aims, verdict)
	}
	for _, s := range r.Skipped {
		fmt.Fprintf(t, "%s\t%s\tskipped: %s\t\t\t\t\t\n", s.Part, s.What, s.Reason)
	}
	if len(r.Comparisons) > 0 {
		fmt.Fprintf(t, "\nAgainst %s:\npart\tmeasured\tof\tthis\tother\tunit\trounds\tthis ÷ other, or ± (%.0f%% interval)\t\n",
			r.Settings.Against, 100*confidence)
	}
	for _, c := range r.Comparisons {
		fmt.Fprintf(t, "%s\t%s\t%s\t%.4g\t%.4g\t%s\t%d\t%s\t%s\n", c.Part, c.Name, c.Kind, median(c.This), median(c.Other),
			c.Unit, len(c.This), c.text(), c.Verdict)
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print figures: %w", err)
	}
	return nil
}

// save writes the report to path as JSON. It does nothing if path is empty.
func (r *report) save(path string) error {
	if path == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(text, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write figures: %w", err)
	}
	return nil
}
