package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
)

func TestSummaryOfManyTablesShowsEveryTotal(t *testing.T) {
	summary := replay.NewSummary()
	for i := range deletedLines + 1 {
		summary.Tables = append(summary.Tables, &replay.TableSummary{Name: fmt.Sprint("t", i),
			Deleted: replay.Ranking{Rows: 852, Points: 4, First: 5, Last: 8, Largest: []replay.Peak{{Rows: 213}, {Rows: 213}}}})
	}
	var out strings.Builder
	writeRankings(&out, "Deleted rows", summary, deletedLines, func(t *replay.TableSummary) replay.Ranking { return t.Deleted })
	for _, text := range []string{": 852 in 4 restore points, transactions 5-8\n", " 213 "} {
		if got, want := strings.Count(out.String(), text), len(summary.Tables); got != want {
			t.Errorf("%q appears %d times, want %d:\n%s", text, got, want, &out)
		}
	}
}

func TestSummaryShowsTheLargestRestorePointAndTheLargestRun(t *testing.T) {
	const run, peak = "--txid 2-101 --table t --column=-a --column 'b c'", "--txid 7 --table t --include updates"
	want := []string{peak, run}
	for name, c := range map[string]struct {
		peakRows, runRows int64
		points            int
	}{
		"loop":                       {12, 1000, 100},
		"one statement amid traffic": {300, 1000, 100},
		"one statement and one row":  {300, 301, 2},
	} {
		r := replay.Ranking{Largest: []replay.Peak{{Point: replay.Point{TXID: 7}, Rows: c.peakRows}, {Rows: 1}},
			Runs: []replay.Run{{First: 2, TXID: 101, Points: c.points, Rows: c.runRows, Columns: []string{"-a", "b c"}}}}
		addUndoCommands(&replay.Summary{Tables: []*replay.TableSummary{{Name: "t", Updated: r}}}, func(flags string) string { return flags })
		for lines := 1; lines <= 2; lines++ {
			var out strings.Builder
			writeOffers(&out, r, lines)
			if got := strings.Split(strings.TrimSpace(out.String()), "\n"); !slices.EqualFunc(got, want, strings.HasSuffix) {
				t.Errorf("%s: the lines are %q, want %q", name, got, want)
			}
		}
	}
}
