package undo

import (
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

func TestValuesAreTheSameIfTheirLiteralsAre(t *testing.T) {
	t.Parallel()
	values := []any{nil, int64(0), int64(1), 0.0, math.Copysign(0, -1), 1.0, math.Inf(1), "", "1", []byte{}, []byte("1"), []byte("2")}
	for _, a := range values {
		for _, b := range values {
			if got, want := sameValue(a, b), sqlscript.Literal(a) == sqlscript.Literal(b); got != want {
				t.Errorf("sameValue(%#v, %#v) = %t, want %t", a, b, got, want)
			}
		}
	}
}

// The test is not parallel, because it counts the allocations of the whole process.
func TestStatementCopiesALargeValueOnce(t *testing.T) {
	const size = 4 << 20
	b := batch{table: &table{def: &rows.Table{Name: "t"}}, op: deleted, tuples: []string{strings.Repeat("x", size)}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	statement := b.sql("1")
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; len(statement) < size || allocated > size*3/2 {
		t.Errorf("a statement of %d bytes allocates %d bytes, want about %d", len(statement), allocated, size)
	}
}
