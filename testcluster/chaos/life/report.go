package life

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// Report formats the result as human-readable text that [ReadReports] can parse.
func (r Result) Report() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d acts, %d commits, %.1f s\n", r.Seed, r.Acts, r.Commits, r.Took.Seconds())
	for _, note := range r.Notes {
		fmt.Fprintln(&b, "  note:", note)
	}
	if r.Fault != nil {
		fmt.Fprintf(&b, "  FAULT: %v\n  files: %s\n  again: -life %s\n", r.Fault, r.Dir, r.Life)
	}
	return b.String()
}

// reportHead matches the first line of a report.
var reportHead = regexp.MustCompile(`^seed \d+: \d+ acts, \d+ commits, `)

// ReadReports parses the output of [Result.Report] and ignores other lines. It recovers the seed and the
// numbers of actions and commits of each run. For a failed run, it also recovers the first line of the
// error and the steps.
func ReadReports(printed io.Reader) (all []Result, err error) {
	lines := bufio.NewScanner(printed)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		line := lines.Text()
		if reportHead.MatchString(line) {
			var r Result
			if _, err := fmt.Sscanf(line, "seed %d: %d acts, %d commits,", &r.Seed, &r.Acts, &r.Commits); err != nil {
				return nil, fmt.Errorf("read report %q: %w", line, err)
			}
			all = append(all, r)
			continue
		}
		if len(all) == 0 {
			continue
		}
		last := &all[len(all)-1]
		if fault, ok := strings.CutPrefix(line, "  FAULT: "); ok {
			last.Fault = errors.New(fault) // only the first line of the error
		}
		if life, ok := strings.CutPrefix(line, "  again: -life "); ok {
			last.Life = life
		}
	}
	return all, lines.Err()
}
