package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// checkText rejects a JSON request that contains invalid UTF-8, or a \u escape for half of a UTF-16 surrogate
// pair. encoding/json silently replaces both with U+FFFD, so the database would store a different value from
// the one that the client sent.
func checkText(body []byte) error {
	problem, at := "is not UTF-8", invalidUTF8(body)
	if at < 0 {
		problem, at = "has half of a UTF-16 surrogate pair", loneSurrogate(body)
	}
	if at < 0 {
		return nil
	}
	return &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest,
		Message: fmt.Sprintf("read request: the text at byte %d %s, "+
			"and nothing was executed; convert the text to UTF-8, or send it as a blob", at, problem)}
}

// invalidUTF8 returns the offset of the first invalid UTF-8 sequence in text, or -1.
func invalidUTF8(text []byte) int {
	if utf8.Valid(text) {
		return -1
	}
	for at := 0; ; {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size <= 1 {
			return at
		}
		at += size
	}
}

// loneSurrogate returns the offset of the first escape in JSON text that is an unpaired surrogate, or -1.
func loneSurrogate(text []byte) int {
	for at := 0; at < len(text); {
		skip := bytes.IndexByte(text[at:], '\\')
		if skip < 0 {
			break
		}
		at += skip
		switch first := escapedRune(text[at:]); {
		case !utf16.IsSurrogate(first):
			at += 2 // also skip the escaped character, which may be a backslash
		case utf16.DecodeRune(first, escapedRune(text[at+escapeLength:])) == unicode.ReplacementChar:
			return at
		default:
			at += 2 * escapeLength
		}
	}
	return -1
}

const escapeLength = len(`\u0000`)

// escapedRune returns the value of the \u escape at the start of text, or 0 if there is none.
func escapedRune(text []byte) rune {
	if len(text) < escapeLength || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:escapeLength]), 16, 16) // the JSON decoder reports a malformed escape
	return rune(n)
}
