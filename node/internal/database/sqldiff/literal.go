package sqldiff

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream/sqltext"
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

// literal returns an SQL expression with the same storage class and content as value. The result contains
// no terminal control characters.
func literal(value any) string {
	switch v := value.(type) {
	case nil:
		return "NULL"
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return real(v)
	case []byte:
		return fmt.Sprintf("X'%X'", v)
	case string:
		return text(v)
	}
	return fmt.Sprintf("NULL /* a value of unknown type %T */", value)
}

func real(v float64) string {
	switch {
	case math.IsInf(v, 1):
		return "9e999"
	case math.IsInf(v, -1):
		return "-9e999"
	}
	s := strconv.FormatFloat(v, 'g', -1, 64)
	if !strings.ContainsAny(s, ".e") {
		s += ".0"
	}
	return s
}

// text returns an SQL expression for s. Unprintable characters become char(N), which means the same in
// every database encoding.
func text(s string) string {
	if !utf8.ValidString(s) {
		return fmt.Sprintf("CAST(X'%X' AS TEXT)", s)
	}
	var parts []string
	var plain strings.Builder
	flush := func() {
		if plain.Len() > 0 {
			parts = append(parts, sqltext.QuoteString(plain.String()))
			plain.Reset()
		}
	}
	for _, r := range s {
		if unicode.IsPrint(r) {
			plain.WriteRune(r)
			continue
		}
		flush()
		parts = append(parts, fmt.Sprintf("char(%d)", r))
	}
	flush()
	switch len(parts) {
	case 0:
		return "''"
	case 1:
		return parts[0]
	}
	return "(" + joinExprs(parts, " || ") + ")"
}

// joinExprs joins expressions with an operator. It splits long lists into parenthesized halves, because
// SQLite limits expression depth to 1000.
func joinExprs(parts []string, operator string) string {
	if len(parts) <= 100 {
		return strings.Join(parts, operator)
	}
	half := len(parts) / 2
	return "(" + joinExprs(parts[:half], operator) + ")" + operator + "(" + joinExprs(parts[half:], operator) + ")"
}

// roundTrips reports whether SQLite can be trusted to parse the literal of value back to the same value. It
// is false for floats with many digits, for which some SQLite versions get the last bit wrong.
func roundTrips(value any) bool {
	v, ok := value.(float64)
	mantissa, _, _ := strings.Cut(strconv.FormatFloat(math.Abs(v), 'e', -1, 64), "e")
	return !ok || len(mantissa) <= len("1.23456789012345")
}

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
