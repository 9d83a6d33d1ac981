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
)

// identifier quotes a name.
func identifier(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// quoted quotes names.
func quoted(names []string) []string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = identifier(name)
	}
	return all
}

// identifiers quotes names and puts commas between them.
func identifiers(names []string) string { return strings.Join(quoted(names), ", ") }

// literal writes a value as an SQL expression that has the same storage class
// and content. Nothing in it moves a terminal's cursor.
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
	return fmt.Sprintf("NULL /* a value of the unknown type %T */", value)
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

// text quotes a string. Characters that can't be printed become char(N), so that
// the expression means the same in a database of any encoding.
func text(s string) string {
	if !utf8.ValidString(s) {
		return fmt.Sprintf("CAST(X'%X' AS TEXT)", s)
	}
	var parts []string
	var plain strings.Builder
	flush := func() {
		if plain.Len() > 0 {
			parts = append(parts, "'"+strings.ReplaceAll(plain.String(), "'", "''")+"'")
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
	return "(" + joined(parts, " || ") + ")"
}

// joined puts an operator between expressions. Many are put in brackets by
// halves: SQLite takes no expression that is more than 1000 operators deep.
func joined(parts []string, operator string) string {
	if len(parts) <= 100 {
		return strings.Join(parts, operator)
	}
	half := len(parts) / 2
	return "(" + joined(parts[:half], operator) + ")" + operator + "(" + joined(parts[half:], operator) + ")"
}

// exact tells whether every version of SQLite reads a value's literal as that
// value: of numbers with many digits some miss the last bit.
func exact(value any) bool {
	v, ok := value.(float64)
	mantissa, _, _ := strings.Cut(strconv.FormatFloat(v, 'e', -1, 64), "e")
	return !ok || len(mantissa) <= len("-1.23456789012345")
}

// folded returns a name as SQLite compares names: letters of ASCII are the same
// in both cases.
func folded(name string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, name)
}

// ended closes a comment in which a statement ends, so that the next one is not
// a part of it.
func ended(sql string) string {
	for i := 0; i < len(sql); i++ {
		end := ""
		switch c := sql[i]; {
		case c == '\'' || c == '"' || c == '`':
			end = string(c)
		case c == '[':
			end = "]"
		case strings.HasPrefix(sql[i:], "--"):
			end = "\n"
		case strings.HasPrefix(sql[i:], "/*"):
			end, i = "*/", i+1
		default:
			continue
		}
		length := strings.Index(sql[i+1:], end)
		if length < 0 {
			return sql + end
		}
		i += length + len(end)
	}
	return sql
}

// same tells whether two values are of one storage class and content.
func same(a, b any) bool {
	switch v := a.(type) {
	case []byte:
		w, ok := b.([]byte)
		return ok && bytes.Equal(v, w)
	case float64:
		w, ok := b.(float64)
		return ok && math.Float64bits(v) == math.Float64bits(w)
	}
	return a == b // values of different types differ, also where b is a blob
}

// sameRow tells whether two rows are the same, or both not there.
func sameRow(a, b []any) bool { return (a == nil) == (b == nil) && slices.EqualFunc(a, b, same) }
