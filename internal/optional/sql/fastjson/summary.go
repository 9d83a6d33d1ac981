package fastjson

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"unsafe"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Summary holds the properties of a pipeline (a client's list of SQL requests) that a node needs to route it.
type Summary struct {
	Baton string
	// Seen is the highest transaction ID that the client says it has seen, or 0. It comes from the request's
	// replication_index fields.
	Seen uint64
	// The Writes field is true if a statement looks like a write. It is only a hint. The definite answer comes
	// later, when SQLite prepares the statement.
	Writes bool
	// Values is the approximate number of JSON values, which determines the memory needed to decode the
	// request.
	Values int
	// Statements is the number of statements, also in the request formats other than a pipeline. A script counts
	// as one.
	Statements int
}

// Summarize scans a pipeline (a JSON list of SQL requests) without building the requests, so its memory use
// does not depend on their number. It does not validate the JSON; the summary of an invalid pipeline is
// arbitrary.
func Summarize(body []byte) (s Summary) {
	depth := 0
	var lists uint64 // bit set of the depths at which a list of statements is open
	var key []byte   // name of the field whose value comes next, or nil
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '{' || c == '[':
			if depth++; c == '[' && isOneOf(unquote(key), "requests", "steps", "statements") {
				lists |= 1 << uint(depth)
				s.Statements++
			}
			key = nil
		case c == '}' || c == ']':
			lists &^= 1 << uint(depth)
			depth--
		case c == ',':
			s.Values, key = s.Values+1, nil
			s.Statements += int(lists >> uint(depth) & 1)
		case c == '"':
			quoted := body[i:stringEnd(body, i)]
			if i += len(quoted) - 1; key == nil {
				key = quoted
			} else {
				s.addField(unquote(key), quoted, depth)
			}
		case c >= '0' && c <= '9' && key != nil:
			digits := body[i : len(body)-len(bytes.TrimLeft(body[i:], "0123456789"))]
			s.addField(unquote(key), digits, depth)
			i, key = i+len(digits)-1, nil
		}
	}
	return s
}

// addField records a field whose value is a JSON string or number. Like encoding/json, it ignores the case
// of field names.
func (s *Summary) addField(name, value []byte, depth int) {
	switch {
	case depth == 1 && bytes.EqualFold(name, []byte("baton")):
		s.Baton = string(unquote(value))
	case bytes.EqualFold(name, []byte("replication_index")):
		index, _ := strconv.ParseUint(string(unquote(value)), 10, 64)
		s.Seen = max(s.Seen, index)
	case depth == 3 && string(name) == "type" && isOneOf(unquote(value), "batch", "close", "get_autocommit"):
		s.Statements--
	case !s.Writes && bytes.EqualFold(name, []byte("sql")):
		sql := unquote(value)
		s.Writes = sqltext.Classify(unsafe.String(unsafe.SliceData(sql), len(sql))).Writes() // avoids copying a large statement
	}
}

func isOneOf(name []byte, names ...string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return bytes.EqualFold(name, []byte(n)) })
}

// stringEnd returns the offset after the JSON string that starts at start, or len(b) if it is unterminated.
func stringEnd(b []byte, start int) int {
	for i := start + 1; i < len(b); i++ {
		switch b[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(b)
}

// unquote returns the content of the JSON string b, and returns a number unchanged. For a malformed string
// the result is arbitrary.
func unquote(b []byte) []byte {
	if len(b) < 2 || b[0] != '"' {
		return b
	}
	if bytes.IndexByte(b, '\\') < 0 {
		return b[1 : len(b)-1]
	}
	d := decoder{rest: b}
	if text := d.text(); !d.failed {
		return text
	}
	var text string
	// Ignore the error. The SQL worker process decodes the whole request later, and reports malformed JSON
	// then.
	_ = json.Unmarshal(b, &text)
	return []byte(text)
}
