//go:build sqlite_fts5 && sqlite_math_functions

package rows

import (
	"fmt"
	"strings"
	"testing"
)

// TestSearchAndMathFunctions checks that row changes are reported for a table that uses math functions and
// feeds an FTS5 index. The tables that store the index must be marked as internal.
func TestSearchAndMathFunctions(t *testing.T) {
	w := newFixture(t, 4096)
	w.ops(`CREATE TABLE t(id INTEGER PRIMARY KEY, v, square AS (pow(n, 2)), n DEFAULT (pi()), root AS (sqrt(n)) STORED);
		CREATE INDEX by_size ON t(floor(log(n)));
		CREATE VIRTUAL TABLE f USING fts5(v);
		CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO f(rowid, v) VALUES(new.id, new.v); END`)
	for _, tt := range []struct{ sql, want string }{
		{"INSERT INTO t(v, n) VALUES('apple', 2.25)", `c t [1 "apple" 2.25 1.5]`},
		{"UPDATE t SET n = 0.25; INSERT INTO f(f) VALUES('optimize')", `u t [1 "apple" 0.25 0.5]`},
	} {
		w.must(tt.sql)
		events, err := w.step()
		var visible []string
		for _, e := range events {
			if !e.Table.Internal {
				visible = append(visible, fmt.Sprint(e.Op, " ", e.Table.Name, " ", e.After))
			}
		}
		if got := strings.Join(visible, ", "); err != nil || got != tt.want {
			t.Errorf("%s: %s, %v, want %s", tt.sql, got, err, tt.want)
		}
	}
}
