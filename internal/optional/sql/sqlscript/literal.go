package sqlscript

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Literal returns an SQL expression with the same storage class and content as value. The result contains
// no terminal control characters.
func Literal(value any) string {
	switch v := value.(type) {
	case nil:
		return "NULL"
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return readableFloat(v)
	case []byte:
		return fmt.Sprintf("X'%X'", v)
	case string:
		return text(v)
	}
	return fmt.Sprintf("NULL /* a value of unknown type %T */", value)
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
	return "(" + Join(parts, " || ") + ")"
}

// Join joins expressions with an operator. It splits long lists into parenthesized halves, because
// SQLite limits expression depth to 1000.
func Join(parts []string, operator string) string {
	if len(parts) <= 100 {
		return strings.Join(parts, operator)
	}
	half := len(parts) / 2
	return "(" + Join(parts[:half], operator) + ")" + operator + "(" + Join(parts[half:], operator) + ")"
}
