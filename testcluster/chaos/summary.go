package chaos

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// Row aggregates the runs of one fault, or all runs.
type Row struct {
	Fault   string `json:"fault"`
	Runs    int    `json:"runs"`
	Failed  int    `json:"failed"`
	Faults  int    `json:"faults"`
	Commits int    `json:"commits"`
	Synced  int    `json:"synced"`
	Lost    int    `json:"lost"` // successful commits that are missing from the final replicas
	// Some faults leave a node writable although it is not primary, so its commits are expected to be lost. The
	// Excepted field counts the lost commits that were made during such a fault.
	Excepted int `json:"excepted"`
	// lsnode preserves lost commits by quarantining or renaming a database file. For some of those files, it
	// reports no exact number of lost commits. AtLeast counts such files.
	AtLeast     int             `json:"at_least"`
	Restarts    int             `json:"restarts"`
	Unwritten   time.Duration   `json:"unwritten"`
	Reads       int             `json:"reads"`
	LongestRead time.Duration   `json:"longest_gap"`
	LongestBare time.Duration   `json:"bare_gap"`
	Healed      time.Duration   `json:"healed"`
	Failovers   []time.Duration `json:"failovers"`
}

// Summary aggregates the results of many runs.
type Summary struct {
	Seed    uint64        `json:"seed"`
	Took    time.Duration `json:"took"`
	Rows    []Row         `json:"rows"` // one per fault, followed by the total
	Results []Result      `json:"results"`
}

// Summarise aggregates results by fault.
func Summarise(seed uint64, took time.Duration, results []Result) Summary {
	s := Summary{Seed: seed, Took: took, Results: results}
	all := Row{Fault: "all"}
	for _, f := range faults {
		row := Row{Fault: f.name}
		for _, r := range results {
			if r.Plan.Fault == f.name {
				row.add(r)
				all.add(r)
			}
		}
		if row.Runs > 0 {
			s.Rows = append(s.Rows, row)
		}
	}
	s.Rows = append(s.Rows, all)
	return s
}

func (r *Row) add(x Result) {
	f := x.Figures
	r.Runs++
	if len(x.Problems) > 0 {
		r.Failed++
	}
	r.Faults += f.Faults
	r.Commits += f.Commits
	r.Synced += f.Synced
	r.Lost += f.Lost
	r.Excepted += f.Excepted
	r.AtLeast += f.AtLeast
	r.Restarts += f.Restarts
	r.Unwritten = max(r.Unwritten, f.Unwritten)
	r.Reads += f.Reads
	r.LongestRead = max(r.LongestRead, f.LongestRead)
	r.LongestBare = max(r.LongestBare, f.LongestBare)
	r.Healed = max(r.Healed, f.Healed)
	r.Failovers = append(r.Failovers, f.Failovers...)
}

// quantile returns the q-quantile of the durations by the nearest-rank method, or 0 if there are none.
func quantile(all []time.Duration, q float64) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(all), cmp.Compare[time.Duration])
	i := int(q*float64(len(sorted))+0.999999) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

// Failed returns the number of runs that had a problem.
func (s Summary) Failed() int { return s.Rows[len(s.Rows)-1].Failed }

// Print writes the summary table to w, followed by the problems.
func (s Summary) Print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t,
		"fault\truns\tfailed\tfaults\tcommits\tsynced\tlost, in quarantine\tof those excepted\tnot counted exactly\tfailovers\tp50 ms\tp99 ms\tnobody wrote for at most ms\treads\tlongest gap ms\tbare SQLite's\thealed s\tended by itself")
	for _, r := range s.Rows {
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%.1f\t%d\n", r.Fault, r.Runs,
			r.Failed, r.Faults, r.Commits, r.Synced, r.Lost, r.Excepted, r.AtLeast,
			len(r.Failovers), quantile(r.Failovers, 0.5).Milliseconds(), quantile(r.Failovers, 0.99).Milliseconds(),
			r.Unwritten.Milliseconds(),
			r.Reads, r.LongestRead.Milliseconds(), r.LongestBare.Milliseconds(), r.Healed.Seconds(), r.Restarts)
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print table: %w", err)
	}
	if s.Took > 0 {
		fmt.Fprintf(w, "seed %d, %v\n", s.Seed, s.Took.Round(time.Second))
	}
	for _, r := range s.Results {
		for _, p := range r.Problems {
			fmt.Fprintf(w, "%s, seed %d: %s\n  files: %s\n", r.Plan, r.Plan.Seed, p, r.Dir)
		}
	}
	return nil
}
