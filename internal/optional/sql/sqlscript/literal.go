package sqlscript

import (
	"fmt"
	"strconv"
	"strings"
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

// Join joins expressions with an operator. It splits long lists into parenthesized halves, because
// SQLite limits expression depth to 1000.
func Join(parts []string, operator string) string {
	if len(parts) <= 100 {
		return strings.Join(parts, operator)
	}
	half := len(parts) / 2
	return "(" + Join(parts[:half], operator) + ")" + operator + "(" + Join(parts[half:], operator) + ")"
}
