package engine

import (
	"slices"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// The results of the engine hold their rows as JSON, which takes a fraction of the time and memory of Go values.
type (
	stmtResult  = hrana.StmtResultOf[encodedRows]
	batchResult = hrana.BatchResultOf[encodedRows]
)

// encodedRows is a JSON array of rows. The zero value has no rows.
type encodedRows []byte

var noRows = []byte("[]")

// MarshalJSON returns the array.
func (e encodedRows) MarshalJSON() ([]byte, error) { return e.array(), nil }

func (e encodedRows) array() []byte {
	if len(e) == 0 {
		return noRows
	}
	return e
}

// add appends a row whose encoding takes at most size bytes.
func (e *encodedRows) add(cells []cell, size int) {
	b := *e
	if cap(b)-len(b) < size {
		b = slices.Grow(b, max(size+1, len(b))) // Doubling copies a large result less often than append would.
	}
	if len(b) == 0 {
		b = append(b, '[')
	} else {
		b[len(b)-1] = ','
	}
	*e = append(appendRow(b, cells), ']')
}

// appendRow appends cells as a JSON array of [hrana.Value].
func appendRow(b []byte, cells []cell) []byte {
	b = append(b, '[')
	for i := range cells {
		if i > 0 {
			b = append(b, ',')
		}
		b = cells[i].appendJSON(b)
	}
	return append(b, ']')
}
