package life

import (
	"fmt"
	"strings"
)

// Report formats the result as human-readable text.
func (r Result) Report() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d acts, %d commits, %d retained points restored, %.1f s\n", r.Seed, r.Acts, r.Commits, r.Points, r.Took.Seconds())
	for _, note := range r.Notes {
		fmt.Fprintln(&b, "  note:", note)
	}
	if r.Fault != nil {
		fmt.Fprintf(&b, "  FAULT: %v\n  files: %s\n  again: -life %s\n", r.Fault, r.Dir, r.Life)
	}
	return b.String()
}
