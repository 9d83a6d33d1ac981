package dump

import (
	"bytes"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream/sqltext"
)

// appendValue appends a single-line SQL expression whose value is exactly v.
func appendValue(to []byte, v any) []byte {
	switch v := v.(type) {
	case int64:
		return strconv.AppendInt(to, v, 10)
	case float64:
		return appendReal(to, v)
	case string:
		return appendText(to, v)
	case []byte:
		return append(hex.AppendEncode(append(to, "X'"...), v), '\'')
	}
	return append(to, "NULL"...)
}

// appendReal appends an SQL expression for the floating-point value f. SQLite's parser does not always round
// correctly, so the shortest representation can load as a neighboring value. Writing 19 digits instead of the
// usual 17 prevents that, except for very small and very large magnitudes. Those are scaled by a power of
// two, which is exact.
func appendReal(to []byte, f float64) []byte {
	const digits, scale = 19, 1 << 62
	switch size := math.Abs(f); {
	case math.IsInf(f, 1):
		return append(to, "9e999"...)
	case math.IsInf(f, -1):
		return append(to, "-9e999"...)
	case size > 1e80:
		return strconv.AppendInt(append(appendReal(to, f/scale), '*'), scale, 10)
	case size < 1e-80 && size > 0:
		return strconv.AppendInt(append(appendReal(to, f*scale), '/'), scale, 10)
	}
	start := len(to)
	to = strconv.AppendFloat(to, f, 'g', digits, 64)
	if !bytes.ContainsAny(to[start:], ".e") {
		to = append(to, ".0"...)
	}
	return to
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
