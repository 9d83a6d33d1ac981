package sqldiff

import (
	"bytes"
	"encoding/binary"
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

// encodeValues returns bytes that are equal for equal values of SQLite, and from which [decodeValues] restores them.
// Each value is a letter for its storage class, the length of its content, and that content.
func encodeValues[T any](values []T) []byte {
	encoded := []byte{}
	for _, value := range values {
		class := byte('n')
		var content []byte
		switch v := any(value).(type) {
		case int64:
			class, content = 'i', binary.BigEndian.AppendUint64(nil, uint64(v))
		case float64:
			class, content = 'r', binary.BigEndian.AppendUint64(nil, math.Float64bits(v))
		case string:
			class, content = 't', []byte(v)
		case []byte:
			class, content = 'b', v
		}
		encoded = binary.AppendUvarint(append(encoded, class), uint64(len(content)))
		encoded = append(encoded, content...)
	}
	return encoded
}

// decodeValues reverses [encodeValues]. Blobs share the memory of encoded.
func decodeValues(encoded []byte) (values []any) {
	for len(encoded) > 0 {
		length, n := binary.Uvarint(encoded[1:])
		content := encoded[1+n:][:length]
		var value any
		switch encoded[0] {
		case 'i':
			value = int64(binary.BigEndian.Uint64(content))
		case 'r':
			value = math.Float64frombits(binary.BigEndian.Uint64(content))
		case 't':
			value = string(content)
		case 'b':
			value = content
		}
		values = append(values, value)
		encoded = encoded[1+n+len(content):]
	}
	return values
}
