package replay

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Each word of a history is a restore point. It deletes a row (x), updates the named columns, or does neither (.).
func TestSummaryFindsRuns(t *testing.T) {
	table := &rows.Table{Name: "t", Columns: []rows.Column{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	for name, c := range map[string]struct {
		history  string
		interval time.Duration
		want     string
	}{
		"one restore point":    {". x .", time.Second, ""},
		"five seconds apart":   {"x . . . . x", time.Second, "1-6:2[]"},
		"six seconds apart":    {"x x . . . . . x x x", time.Second, "8-10:3[] 1-2:2[]"},
		"adjacent":             {"x x . x", time.Minute, "1-2:2[]"},
		"columns amid traffic": {"c abc abc c", time.Second, "1-4:4[c] 2-3:2[a b]"},
	} {
		s := NewSummary()
		for i, word := range strings.Fields(c.history) {
			p := Point{First: walstream.TXID(i + 1), TXID: walstream.TXID(i + 1), Time: time.Unix(0, 0).Add(time.Duration(i) * c.interval)}
			e := rows.Event{Op: rows.Update, Table: table, Before: make([]rows.Value, 3), After: make([]rows.Value, 3)}
			for at, column := range table.Columns {
				if strings.Contains(word, column.Name) {
					e.After[at] = rows.Value{Kind: rows.Integer, Int: 1}
				}
			}
			if word == "x" {
				e.Op = rows.Delete
			}
			testenv.Must(t, s.Event(p, e))
			testenv.Must(t, s.Done(p))
		}
		s.Finish()
		var runs []string
		for _, run := range slices.Concat(s.Tables[0].Deleted.Runs, s.Tables[0].Updated.Runs) {
			runs = append(runs, fmt.Sprintf("%d-%d:%d%v", run.First, run.TXID, run.Rows, run.Columns))
		}
		if got := strings.Join(runs, " "); got != c.want {
			t.Errorf("%s: runs = %q, want %q", name, got, c.want)
		}
	}
}
