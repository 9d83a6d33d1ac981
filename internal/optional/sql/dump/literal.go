package dump

import (
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// appendValue appends a single-line SQL expression whose value is exactly v.
func appendValue(to []byte, v any) []byte {
	switch v := v.(type) {
	case int64:
		return strconv.AppendInt(to, v, 10)
	case float64:
		return sqlscript.AppendFloat(to, v)
	case string:
		return appendText(to, v)
	case []byte:
		return append(hex.AppendEncode(append(to, "X'"...), v), '\'')
	}
	return append(to, "NULL"...)
}

// appendText appends an SQL expression for the string s. It escapes line breaks, because the sqlite3 shell
// drops a carriage return at the end of a line. It uses hexadecimal if s is not UTF-8, contains NUL, or has
// both line breaks and backslashes.
func appendText(to []byte, s string) []byte {
	hasBreak := strings.ContainsAny(s, "\r\n")
	if !utf8.ValidString(s) || strings.Contains(s, "\x00") || hasBreak && strings.Contains(s, `\`) {
		return append(appendValue(append(to, "CAST("...), []byte(s)), " AS TEXT)"...)
	}
	literal := sqltext.QuoteString(s)
	if strings.Contains(s, "\n") {
		literal = "replace(" + strings.ReplaceAll(literal, "\n", `\n`) + `,'\n',char(10))`
	}
	if strings.Contains(s, "\r") {
		literal = "replace(" + strings.ReplaceAll(literal, "\r", `\r`) + `,'\r',char(13))`
	}
	return append(to, literal...)
}
