package jsonwalk

import (
	"bytes"
	"encoding/json/jsontext"
)

// separatorPrefix starts the UTF-8 encodings of U+2028 and U+2029.
var separatorPrefix = []byte("\xe2\x80")

// AppendString appends text as a JSON string. It replaces invalid UTF-8 with U+FFFD. Beyond what JSON requires, it
// escapes only the separators U+2028 and U+2029, at which some readers of JSON lines would split a line.
func AppendString[Text string | []byte](b []byte, text Text) []byte {
	start := len(b)
	b, _ = jsontext.AppendQuote(b, text) // The error reports the replacement.
	if bytes.Contains(b[start:], separatorPrefix) {
		quoted := bytes.Clone(b[start:])
		b, _ = jsontext.AppendFormat(b[:start], quoted, jsontext.EscapeForJS(true)) // The string is valid.
	}
	return b
}

// AppendFloat appends a finite number in the notation of encoding/json.
func AppendFloat(b []byte, f float64) []byte { return jsontext.AppendFloat(b, f, 64) }
