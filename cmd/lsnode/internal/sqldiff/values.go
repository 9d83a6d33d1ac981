package sqldiff

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// quoted quotes each name as an SQL identifier.
func quoted(names []string) []string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = sqltext.QuoteName(name)
	}
	return all
}

// identifiers returns the quoted names, separated by commas.
func identifiers(names []string) string { return strings.Join(quoted(names), ", ") }

// same reports whether two values have the same storage class and content.
func same(a, b any) bool {
	switch v := a.(type) {
	case []byte:
		w, ok := b.([]byte)
		return ok && bytes.Equal(v, w)
	case float64:
		w, ok := b.(float64)
		return ok && math.Float64bits(v) == math.Float64bits(w)
	}
	// Go's == panics if both values are slices. That cannot happen here, because the case in which a is a
	// []byte is handled above.
	return a == b
}

// sameRow reports whether two rows are equal or both nil.
func sameRow(a, b []any) bool { return (a == nil) == (b == nil) && slices.EqualFunc(a, b, same) }
