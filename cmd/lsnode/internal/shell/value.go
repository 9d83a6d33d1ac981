package shell

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math"
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// valueType is an SQLite storage class.
type valueType uint8

const (
	typeUnknown valueType = iota
	typeNull
	typeInteger
	typeReal
	typeText
	typeBlob
)

// value is a column of a row. Unlike an interface value, it needs no allocation of its own.
type value struct {
	typ     valueType
	integer int64
	real    float64
	data    []byte // a text or blob
}

func textValue(text string) value { return value{typ: typeText, data: []byte(text)} }

// String formats v like [value.append].
func (v value) String() string { return string(v.append(nil)) }

// append formats v for display: text without quotes, a blob as x'…', and NULL as that word.
func (v value) append(b []byte) []byte {
	switch v.typ {
	case typeText:
		return append(b, v.data...)
	case typeBlob:
		return append(hex.AppendEncode(append(b, "x'"...), v.data), '\'')
	case typeInteger:
		return strconv.AppendInt(b, v.integer, 10)
	case typeReal:
		return appendReal(b, v.real)
	}
	return append(b, "NULL"...)
}

// appendReal formats f in the notation of the sqlite3 shell. A finite number always has a decimal point. It has
// an exponent if its magnitude is nonzero and below 1e-4, or at least 1e15. Whereas sqlite3 rounds to 15
// digits, appendReal prints as many as are needed to read the same number back.
func appendReal(b []byte, f float64) []byte {
	switch {
	case math.IsInf(f, 1):
		return append(b, "Inf"...)
	case math.IsInf(f, -1):
		return append(b, "-Inf"...)
	}
	notation := byte('f')
	if size := math.Abs(f); size != 0 && (size < 1e-4 || size >= 1e15) {
		notation = 'e'
	}
	var scratch [32]byte
	digits, exponent, hasExponent := bytes.Cut(strconv.AppendFloat(scratch[:0], f, notation, -1, 64), []byte("e"))
	if b = append(b, digits...); bytes.IndexByte(digits, '.') < 0 {
		b = append(b, ".0"...)
	}
	if hasExponent {
		b = append(append(b, 'e'), exponent...)
	}
	return b
}

// rowStore holds the memory of rows, which stay valid until it is reset.
type rowStore struct {
	values []value
	data   []byte
}

// reset lets later rows reuse the memory.
func (s *rowStore) reset() {
	clear(s.values) // They may refer to earlier arrays of data.
	s.values, s.data = s.values[:0], s.data[:0]
}

// keep returns a copy of data.
func (s *rowStore) keep(data []byte) []byte {
	start := len(s.data)
	s.data = append(s.data, data...)
	return s.data[start:]
}

// copy returns a copy of row.
func (s *rowStore) copy(row []value) []value {
	start := len(s.values)
	for _, v := range row {
		v.data = s.keep(v.data)
		s.values = append(s.values, v)
	}
	return s.values[start:]
}

// read reads an array of Hrana values.
func (s *rowStore) read(r *jsonwalk.Reader) []value {
	start := len(s.values)
	for range r.Array() {
		s.values = append(s.values, s.readValue(r))
	}
	return s.values[start:]
}

// readValue reads a Hrana value. Every node sends the type before the content.
func (s *rowStore) readValue(r *jsonwalk.Reader) (v value) {
	complete := false
	for name := range r.Object() {
		switch string(name) {
		case "type":
			v.typ = parseType(r.Text())
			complete = v.typ == typeNull
		case "value", "base64":
			r.Fail(s.readContent(r, &v))
			complete = true
		}
	}
	if !complete {
		r.Fail(errMalformedValue)
	}
	return v
}

var errMalformedValue = errors.New("expected a value of type null, integer, float, text or blob, with matching content")

func parseType(name []byte) valueType {
	switch string(name) {
	case "null":
		return typeNull
	case "integer":
		return typeInteger
	case "float":
		return typeReal
	case "text":
		return typeText
	case "blob":
		return typeBlob
	}
	return typeUnknown
}

// readContent reads the content of v, whose type is set.
func (s *rowStore) readContent(r *jsonwalk.Reader, v *value) (err error) {
	switch v.typ {
	case typeInteger:
		v.integer, err = strconv.ParseInt(string(r.Text()), 10, 64)
	case typeReal:
		if v.real, err = strconv.ParseFloat(string(r.Raw()), 64); math.IsInf(v.real, 0) {
			return nil // The node sends infinity as a number that overflows.
		}
	case typeText:
		v.data = s.keep(r.Text())
	case typeBlob:
		start := len(s.data)
		s.data, err = base64.RawStdEncoding.AppendDecode(s.data, bytes.TrimRight(r.Text(), "="))
		v.data = s.data[start:]
	default:
		return errMalformedValue
	}
	return err
}
