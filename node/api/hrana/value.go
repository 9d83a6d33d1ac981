package hrana

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// Value is an SQLite value. Type is "null", "integer" (Value holds a decimal string), "float", "text" or
// "blob" (Base64 holds the data).
type Value struct {
	Type   string  `json:"type"`
	Value  any     `json:"value,omitzero"`
	Base64 *string `json:"base64,omitzero"`
}

// infinity is the content of Value.Value for an infinite float, which JSON encoders refuse as a float64.
type infinity string

const (
	positiveInfinity infinity = "1e999"
	negativeInfinity infinity = "-1e999"
)

// MarshalJSON implements [json.Marshaler].
func (i infinity) MarshalJSON() ([]byte, error) { return []byte(i), nil }

// UnmarshalJSON implements [json.Unmarshaler]. Unlike the default decoding, it accepts a float that
// overflows to infinity.
func (v *Value) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, (*fields)(v))
	if err == nil || v.Type != "float" {
		return err
	}
	var float struct{ Value json.Number }
	if json.Unmarshal(data, &float) == nil {
		// Float64 returns infinity and a range error for a number that is too large. Infinity is the desired
		// value, so ignore the error.
		if f, _ := float.Value.Float64(); math.IsInf(f, 0) {
			*v = ValueOf(f)
			return nil
		}
	}
	return err
}

// ValueOf converts nil, an int64, a float64, a string or a []byte to a Value. A string with invalid UTF-8
// becomes a blob. JSON has no infinity, so an infinite float becomes the number 1e999 or -1e999, which
// overflows to infinity when it is parsed. NaN becomes NULL, as it does in SQLite.
func ValueOf(v any) Value {
	switch v := v.(type) {
	case int64:
		return Value{Type: "integer", Value: strconv.FormatInt(v, 10)}
	case float64:
		switch {
		case math.IsNaN(v):
			return Value{Type: "null"}
		case math.IsInf(v, 1):
			return Value{Type: "float", Value: positiveInfinity}
		case math.IsInf(v, -1):
			return Value{Type: "float", Value: negativeInfinity}
		}
		return Value{Type: "float", Value: v}
	case string:
		if !utf8.ValidString(v) {
			return ValueOf([]byte(v))
		}
		return Value{Type: "text", Value: v}
	case []byte:
		text := base64.RawStdEncoding.EncodeToString(v) // libSQL's Go client rejects padding
		return Value{Type: "blob", Base64: &text}
	}
	return Value{Type: "null"}
}

// AppendValue appends the encoding of ValueOf(v), without allocating that Value. A string must be valid UTF-8.
func AppendValue(b []byte, v any) []byte {
	switch v := v.(type) {
	case int64:
		b = append(b, `{"type":"integer","value":"`...)
		return append(strconv.AppendInt(b, v, 10), `"}`...)
	case float64:
		if !math.IsNaN(v) {
			b = append(b, `{"type":"float","value":`...)
			return append(appendFloat(b, v), '}')
		}
	case string:
		b = append(b, `{"type":"text","value":`...)
		return append(jsonwalk.AppendString(b, v), '}')
	case []byte:
		b = append(b, `{"type":"blob","base64":"`...)
		return append(base64.RawStdEncoding.AppendEncode(b, v), `"}`...)
	}
	return append(b, `{"type":"null"}`...)
}

func appendFloat(b []byte, f float64) []byte {
	switch {
	case math.IsInf(f, 1):
		return append(b, positiveInfinity...)
	case math.IsInf(f, -1):
		return append(b, negativeInfinity...)
	}
	return jsonwalk.AppendFloat(b, f)
}

// Native converts v to nil, an int64, a float64, a string or a []byte. It returns an error if v is
// malformed.
func (v Value) Native() (any, error) {
	text, isText := v.Value.(string)
	number, isNumber := v.Value.(float64)
	switch {
	case v.Type == "null":
		return nil, nil
	case v.Type == "integer" && isText:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("integer %q: expected a signed 64-bit integer as text", text)
		}
		return n, nil
	case v.Type == "integer" && isNumber && number == math.Trunc(number) && math.Abs(number) < 1<<53:
		return int64(number), nil
	case v.Type == "float" && isNumber:
		return number, nil
	case v.Type == "float" && v.Value == positiveInfinity:
		return math.Inf(1), nil
	case v.Type == "float" && v.Value == negativeInfinity:
		return math.Inf(-1), nil
	case v.Type == "text" && isText:
		return text, nil
	case v.Type == "blob" && v.Base64 != nil:
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(*v.Base64, "="))
		if err != nil {
			return nil, fmt.Errorf("blob: %w", err)
		}
		return b, nil
	}
	return nil, fmt.Errorf("value of type %q: expected null, integer, float, text or blob, with a matching value", v.Type)
}
