package engine

import "github.com/lsnode/lsnode/node/api/hrana"

// briefResult is a [stmtResult] for a client that has set [hrana.Request.Brief]. The full result of an INSERT is longer
// than most such statements, and takes about as long to deliver as the statement takes to run.
type briefResult struct {
	Cols     []hrana.Col `json:"cols,omitempty"`
	Rows     encodedRows `json:"rows,omitzero"`
	Affected int64       `json:"affected_row_count"`
	RowID    *string     `json:"last_insert_rowid"`
}

// briefBatch is the corresponding form of a [batchResult].
type briefBatch struct {
	Results []*briefResult `json:"step_results"`
	Errors  []*hrana.Error `json:"step_errors"`
}

// scriptResult returns the results of a script in the form that q asks for.
func scriptResult(q *hrana.Request, all *batchResult) any {
	if !q.Brief {
		return all
	}
	brief := &briefBatch{Results: make([]*briefResult, len(all.Results)), Errors: all.Errors}
	for i, r := range all.Results {
		if r != nil {
			brief.Results[i] = &briefResult{Cols: r.Cols, Rows: r.Rows, Affected: r.Affected, RowID: r.RowID}
		}
	}
	return brief
}
