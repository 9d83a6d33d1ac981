package prescan

import (
	"bytes"
	"slices"
	"strconv"
	"unsafe"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Summary holds the properties of a pipeline (a client's list of SQL requests) that a node needs to route it.
type Summary struct {
	Baton string
	// Seen is the highest value of the request's replication_index fields, or 0.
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
// does not depend on their number.
func Summarize(body []byte) (s Summary) {
	var lists depthSet // open lists of statements
	for v := range jsonwalk.Values(body) {
		if !v.First {
			s.Values++
		}
		if lists.has(v.Depth) {
			s.Statements++
		}
		switch v.Kind {
		case '{', '[':
			lists.set(v.Depth+1, v.Kind == '[' && isOneOf(v.Name, "requests", "steps", "statements"))
		case '"', '0':
			s.addField(v)
		}
	}
	return s
}

// addField records a value that is a JSON string or number.
func (s *Summary) addField(v *jsonwalk.Value) {
	switch {
	case v.Depth == 1 && isOneOf(v.Name, "baton"):
		s.Baton = string(content(v))
	case isOneOf(v.Name, "replication_index"):
		index, _ := strconv.ParseUint(string(content(v)), 10, 64)
		s.Seen = max(s.Seen, index)
	case v.Depth == 3 && string(v.Name) == "type" && isOneOf(content(v), "batch", "close", "get_autocommit"):
		s.Statements--
	case !s.Writes && isOneOf(v.Name, "sql"):
		sql := content(v)
		s.Writes = sqltext.Classify(unsafe.String(unsafe.SliceData(sql), len(sql))).Writes() // avoids copying a large statement
	}
}

// isOneOf reports whether name is among names. Like encoding/json, it ignores case.
func isOneOf(name []byte, names ...string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return bytes.EqualFold(name, []byte(n)) })
}

// content returns the content of a string, or the text of a number.
func content(v *jsonwalk.Value) []byte {
	if text, ok := jsonwalk.Unquote(v.Raw); ok {
		return text
	}
	return v.Raw
}

// depthSet marks some of the open objects and arrays, each by the depth of its contents. It marks none at a depth of
// 64 or more.
type depthSet uint64

func (d depthSet) has(depth int) bool { return d>>depth&1 != 0 }

func (d *depthSet) set(depth int, marked bool) {
	*d &^= 1 << depth
	if marked {
		*d |= 1 << depth
	}
}
