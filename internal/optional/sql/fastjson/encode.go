package fastjson

import (
	"encoding/json"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// EncodeAnswer returns the same bytes as form.Write(a, entries).
func EncodeAnswer(form hrana.Form, a *hrana.Answer, entries []byte) ([]byte, error) {
	if form == hrana.FormPipeline {
		if body, ok := encodeSimple(a); ok {
			return body, nil
		}
	}
	return form.Write(a, entries)
}

// encodeSimple is the fast path of EncodeAnswer. It returns false if it cannot produce the same bytes as
// encoding/json.
func encodeSimple(a *hrana.Answer) ([]byte, bool) {
	e := encoder{b: make([]byte, 0, estimateSize(a))}
	e.optional(`{"baton":`, a.Baton)
	e.optional(`,"base_url":`, a.BaseURL)
	e.raw(`,"results":[`)
	for i := range a.Results {
		e.comma(i)
		e.result(&a.Results[i])
	}
	e.raw("]}")
	return e.b, !e.failed && a.Results != nil
}

// estimateSize returns the approximate length of the encoded answer, so that the buffer for a large response
// is not copied repeatedly while it grows.
func estimateSize(a *hrana.Answer) int {
	const perAnswer, perResult, perCol, perValue = 96, 192, 48, 32
	size := perAnswer
	for i := range a.Results {
		size += perResult
		r := stmtResultOf(&a.Results[i])
		if r == nil {
			continue
		}
		size += perCol * len(r.Cols)
		for _, row := range r.Rows {
			for i := range row {
				text, _ := row[i].Value.(string)
				if size += perValue + len(text); row[i].Base64 != nil {
					size += len(*row[i].Base64)
				}
			}
		}
	}
	return size
}

// stmtResultOf returns the statement result in r, or nil if r holds anything else.
func stmtResultOf(r *hrana.Result) *hrana.StmtResult {
	if r.Response == nil {
		return nil
	}
	s, _ := r.Response.Result.(*hrana.StmtResult)
	return s
}

// encoder builds JSON in a byte slice. Several of its methods take a prefix, such as `,"name":`, which they
// write unchanged before the value.
type encoder struct {
	b      []byte
	failed bool
}

func (e *encoder) raw(s string) { e.b = append(e.b, s...) }

// comma separates element i of an array from the previous element.
func (e *encoder) comma(i int) {
	if i > 0 {
		e.b = append(e.b, ',')
	}
}

// marshal appends v using encoding/json.
func (e *encoder) marshal(v any) {
	b, err := json.Marshal(v)
	e.b, e.failed = append(e.b, b...), e.failed || err != nil
}

func (e *encoder) result(r *hrana.Result) {
	s := stmtResultOf(r)
	if r.Error != nil || r.Response == nil || r.Response.IsAutocommit != nil ||
		r.Response.Result != nil && (s == nil || s.Cols == nil || s.Rows == nil) {
		e.marshal(r)
		return
	}
	e.text(`{"type":`, r.Type)
	e.text(`,"response":{"type":`, r.Response.Type)
	if s != nil {
		e.stmtResult(s)
	}
	e.raw("}}")
}

func (e *encoder) stmtResult(s *hrana.StmtResult) {
	e.raw(`,"result":{"cols":[`)
	for i, col := range s.Cols {
		e.comma(i)
		e.text(`{"name":`, col.Name)
		e.optional(`,"decltype":`, col.DeclType)
		e.raw("}")
	}
	e.raw(`],"rows":[`)
	for i, row := range s.Rows {
		e.comma(i)
		e.raw("[")
		for j := range row {
			e.comma(j)
			e.value(&row[j])
		}
		e.raw("]")
		e.failed = e.failed || row == nil
	}
	e.raw(`],"affected_row_count":`)
	e.b = strconv.AppendInt(e.b, s.Affected, 10)
	e.optional(`,"last_insert_rowid":`, s.RowID)
	if s.Index != "" {
		e.text(`,"replication_index":`, string(s.Index))
	}
	e.raw(`,"rows_read":`)
	e.b = strconv.AppendInt(e.b, s.RowsRead, 10)
	e.raw(`,"rows_written":`)
	e.b = strconv.AppendInt(e.b, s.RowsWritten, 10)
	e.raw(`,"query_duration_ms":`)
	e.float(s.DurationMS)
	e.raw("}")
}

func (e *encoder) float(f float64) {
	if size := math.Abs(f); size == 0 || size >= 1e-6 && size < 1e21 { // encoding/json uses no exponent in this range
		e.b = strconv.AppendFloat(e.b, f, 'f', -1, 64)
		return
	}
	e.marshal(f)
}

func (e *encoder) value(v *hrana.Value) {
	e.text(`{"type":`, v.Type)
	switch content := v.Value.(type) {
	case nil:
	case string:
		e.text(`,"value":`, content)
	case float64:
		e.raw(`,"value":`)
		e.float(content)
	default:
		e.raw(`,"value":`)
		e.marshal(content)
	}
	if v.Base64 != nil {
		e.text(`,"base64":`, *v.Base64)
	}
	e.raw("}")
}

func (e *encoder) optional(prefix string, s *string) {
	if s == nil {
		e.raw(prefix)
		e.raw("null")
		return
	}
	e.text(prefix, *s)
}

// verbatim marks the ASCII bytes that encoding/json does not escape in a string. Other bytes are unmarked,
// because they need escaping or UTF-8 validation.
var verbatim = func() (table [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		table[c] = c != '"' && c != '\\' && c != '<' && c != '>' && c != '&'
	}
	return table
}()

func (e *encoder) text(prefix, s string) {
	e.raw(prefix)
	for i := range len(s) {
		if !verbatim[s[i]] {
			e.marshal(s)
			return
		}
	}
	e.b = append(append(append(e.b, '"'), s...), '"')
}
