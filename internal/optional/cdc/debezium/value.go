package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/optional/rows"
)

const (
	// maxExactInt is the magnitude up to which JavaScript represents every integer exactly.
	maxExactInt = 1 << 53
	// maxValueBytes is the size above which a text or blob value is replaced with the [Unavailable]
	// placeholder.
	maxValueBytes = 8 << 20
	// Unavailable is Debezium's marker for an omitted value. It replaces values that are too large.
	Unavailable = "__debezium_unavailable_value"
)

// A form is a hint that tells a client how to decode a value whose JSON is ambiguous, such as a blob written as
// a base64 string. The zero value means that no hint is needed.
type form struct {
	// base64 is set if the value is base64-encoded, because it is a blob or text that is not valid UTF-8.
	base64 bool
	// kind names the value's SQLite type when the JSON encoding hides it. It is "integer" or "real" for a
	// number written as a JSON string, and "text" for text written as base64. Otherwise it is empty.
	kind string
	// unavailable is set if the value was too large and was replaced with the [Unavailable] placeholder.
	unavailable bool
}

// appendValue appends v as JSON. Integers beyond ±2^53 and infinities become strings. Blobs and text with
// invalid UTF-8 are base64-encoded. Text and blobs larger than maxValueBytes are replaced with
// [Unavailable].
func appendValue(b []byte, v rows.Value) (_ []byte, f form) {
	switch v.Kind {
	case rows.Integer:
		if v.Int > maxExactInt || v.Int < -maxExactInt {
			return append(strconv.AppendInt(append(b, '"'), v.Int, 10), '"'), form{kind: "integer"}
		}
		return strconv.AppendInt(b, v.Int, 10), f
	case rows.Real:
		if math.IsInf(v.Real, 0) {
			f.kind = "real"
		}
		return appendReal(b, v.Real), f
	case rows.Text, rows.Blob:
		if len(v.Bytes) > maxValueBytes {
			return append(b, `"`+Unavailable+`"`...), form{unavailable: true}
		}
		if v.Kind == rows.Text {
			if utf8.Valid(v.Bytes) {
				return appendText(b, v.Bytes), f
			}
			f.kind = "text"
		}
		f.base64 = true
		return append(base64.StdEncoding.AppendEncode(append(b, '"'), v.Bytes), '"'), f
	}
	return append(b, "null"...), f
}

// appendReal appends f with a decimal point or exponent, to distinguish it from an integer. Infinities
// become strings, because JSON has none.
func appendReal(b []byte, f float64) []byte {
	if math.IsInf(f, 0) {
		return append(strconv.AppendFloat(append(b, '"'), f, 'g', -1, 64), '"')
	}
	from := len(b)
	b = strconv.AppendFloat(b, f, 'g', -1, 64)
	if !bytes.ContainsAny(b[from:], ".e") {
		b = append(b, ".0"...)
	}
	return b
}

// appendText appends s as a JSON string, with a fast path for text that needs no escaping.
func appendText[T string | []byte](b []byte, s T) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf {
			return appendEscaped(b, s)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// appendEscaped appends s as a JSON string. Nodes of all versions must produce the same bytes, which are those of
// encoding/json. The faster jsontext differs in invalid UTF-8 and in Unicode's line and paragraph separators.
func appendEscaped[T string | []byte](b []byte, s T) []byte {
	quoted, err := jsontext.AppendQuote(b, s)
	if added := quoted[len(b):]; err == nil && !bytes.Contains(added, []byte("\u2028")) && !bytes.Contains(added, []byte("\u2029")) {
		return quoted
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	_ = e.Encode(string(s)) // encoding a string cannot fail
	return append(b, bytes.TrimSuffix(out.Bytes(), []byte("\n"))...)
}
