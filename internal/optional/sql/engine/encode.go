package engine

import (
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// This file encodes the most common responses without reflection, which would take longer than SQLite needs for a
// query by key.

// encodeAnswer returns the same bytes as [hrana.Marshal] for a response of at most about size bytes.
func encodeAnswer(a *hrana.Answer, size int) ([]byte, error) {
	if !isSimple(a) {
		return hrana.MarshalSized(a, size)
	}
	b := make([]byte, 0, size)
	b = appendOptional(append(b, `{"baton":`...), a.Baton)
	b = appendOptional(append(b, `,"base_url":`...), a.BaseURL)
	b = append(b, `,"results":[`...)
	for i, r := range a.Results {
		if i > 0 {
			b = append(b, ',')
		}
		b = jsonwalk.AppendString(append(b, `{"type":`...), r.Type)
		b = jsonwalk.AppendString(append(b, `,"response":{"type":`...), r.Response.Type)
		if result, ok := r.Response.Result.(*stmtResult); ok {
			b = appendStmtResult(append(b, `,"result":`...), result)
		}
		b = append(b, "}}"...)
	}
	return append(b, "]}"...), nil
}

// isSimple reports whether every request has succeeded, and has either no result or that of a single statement.
func isSimple(a *hrana.Answer) bool {
	for _, r := range a.Results {
		if r.Error != nil || r.Response == nil || r.Response.IsAutocommit != nil {
			return false
		}
		result, _ := r.Response.Result.(*stmtResult)
		hasColumnList := result != nil && result.Cols != nil
		if r.Response.Result != nil && !hasColumnList {
			return false
		}
	}
	return a.Results != nil
}

func appendStmtResult(b []byte, r *stmtResult) []byte {
	b = append(b, `{"cols":[`...)
	for i, col := range r.Cols {
		if i > 0 {
			b = append(b, ',')
		}
		b = jsonwalk.AppendString(append(b, `{"name":`...), col.Name)
		b = appendOptional(append(b, `,"decltype":`...), col.DeclType)
		b = append(b, '}')
	}
	b = append(append(b, `],"rows":`...), r.Rows.array()...)
	b = strconv.AppendInt(append(b, `,"affected_row_count":`...), r.Affected, 10)
	b = appendOptional(append(b, `,"last_insert_rowid":`...), r.RowID)
	if r.Index != "" {
		b = jsonwalk.AppendString(append(b, `,"replication_index":`...), string(r.Index))
	}
	b = strconv.AppendInt(append(b, `,"rows_read":`...), r.RowsRead, 10)
	b = strconv.AppendInt(append(b, `,"rows_written":`...), r.RowsWritten, 10)
	b = jsonwalk.AppendFloat(append(b, `,"query_duration_ms":`...), r.DurationMS)
	return append(b, '}')
}

// appendOptional appends a JSON string, or null if text is nil.
func appendOptional(b []byte, text *string) []byte {
	if text == nil {
		return append(b, "null"...)
	}
	return jsonwalk.AppendString(b, *text)
}
