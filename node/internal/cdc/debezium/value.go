package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream/rows"
)

const (
	// exact is up to where every integer is one in JavaScript too.
	exact = 1 << 53
	// largest is the longest text or blob that is written, in bytes.
	largest = 8 << 20
	// Unavailable stands for a longer one, as Debezium's readers know it.
	Unavailable = "__debezium_unavailable_value"
)

// appendValue appends a value as JSON. Integers beyond 2^53 are strings. coded tells that it is bytes in base64: a
// blob, or a text that is none.
func appendValue(b []byte, v rows.Value) (_ []byte, coded bool) {
	switch v.Kind {
	case rows.Integer:
		if v.Int > exact || v.Int < -exact {
			return append(strconv.AppendInt(append(b, '"'), v.Int, 10), '"'), false
		}
		return strconv.AppendInt(b, v.Int, 10), false
	case rows.Real:
		return appendReal(b, v.Real), false
	case rows.Text, rows.Blob:
		if len(v.Bytes) > largest {
			return append(b, `"`+Unavailable+`"`...), false
		}
		if v.Kind == rows.Text && utf8.Valid(v.Bytes) {
			return appendText(b, string(v.Bytes)), false
		}
		return append(base64.StdEncoding.AppendEncode(append(b, '"'), v.Bytes), '"'), true
	}
	return append(b, "null"...), false
}

// appendReal keeps a real number apart from an integer. JSON has no infinity: it is a string.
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

// appendText appends a string. Most need nothing escaped.
func appendText(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf {
			var out bytes.Buffer
			e := json.NewEncoder(&out)
			e.SetEscapeHTML(false)
			_ = e.Encode(s) // a string can always be written
			return append(b, bytes.TrimSuffix(out.Bytes(), []byte("\n"))...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}
