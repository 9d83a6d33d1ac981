package hrana

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
)

// This file encodes and decodes messages with encoding/json/v2, which is faster than encoding/json. Both
// packages read the same field tags. Optional pointers and numbers have the tag omitzero, because the two disagree
// about omitempty.

// fields is a [Value] without methods, so decoding it does not call [Value.UnmarshalJSON].
type fields Value

var decoding = jsonv2.JoinOptions(
	jsonv2.RejectUnknownMembers(true), // A name that differs only in case is unknown too.
	jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, v *Value) error {
		return jsonv2.UnmarshalDecode(d, (*fields)(v))
	})),
)

// Unmarshal decodes a message of type T, with the same result and error as encoding/json. The result does not refer
// to body.
func Unmarshal[T any](body []byte) (*T, error) {
	if message := new(T); jsonv2.Unmarshal(body, message, decoding) == nil {
		return message, nil
	}
	// The fast decoder rejects everything on which the two may differ, such as an unknown or repeated field.
	message := new(T)
	return message, json.Unmarshal(body, message)
}

var encoding = jsonv2.JoinOptions(
	jsonv2.FormatNilSliceAsNull(true),
	jsontext.AllowInvalidUTF8(true),    // Column names and error messages may hold any bytes.
	jsontext.AllowDuplicateNames(true), // There are none, and checking costs time.
	jsontext.PreserveRawStrings(true),  // Rows that are already encoded need no second encoding.
	jsontext.EscapeForJS(true),         // Some readers of JSON lines also split at U+2028 and U+2029.
)

// Marshal encodes a message like encoding/json, but does not escape HTML. An escape takes six bytes, which would
// inflate a message toward its size limit.
func Marshal(message any) ([]byte, error) { return jsonv2.Marshal(message, encoding) }

// smallMessage is the size up to which a copy from the encoder's pooled buffer costs less than a new buffer.
const smallMessage = 4 << 10

// MarshalSized is like [Marshal] for a message of at most about size bytes. A large message is then not copied
// repeatedly while it grows.
func MarshalSized(message any, size int) ([]byte, error) {
	if size <= smallMessage {
		return Marshal(message)
	}
	body := bytes.NewBuffer(make([]byte, 0, size+size/3)) // The encoder doubles a buffer that is four fifths full.
	err := jsonv2.MarshalWrite(body, message, encoding)
	return body.Bytes(), err
}
