package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/internal/replay"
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
