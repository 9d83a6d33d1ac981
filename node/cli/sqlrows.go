package cli

import (
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// maxCell is how many characters of a value a table for people shows.
const maxCell = 200

// show prints what a statement has given: rows, or how many it has changed.
func (s *sqlSession) show(r *hrana.StmtResult) error {
	if len(r.Cols) == 0 {
		if r.Affected > 0 {
			s.app.tell("%s changed\n", counted(int(r.Affected), "row"))
		}
		return nil
	}
	if s.CSV {
		return s.showCSV(r)
	}
	names := make([]string, len(r.Cols))
	for i, col := range r.Cols {
		names[i] = printable(col.Name)
	}
	t := newTable(false, names...) // names and values are the user's, and no states
	for _, row := range r.Rows {
		cells := make([]string, len(row))
		for i, v := range row {
			text := []rune(cellOf(v))
			if len(text) > maxCell {
				text = append(text[:maxCell], '…')
			}
			cells[i] = string(text)
		}
		t.row(cells...)
	}
	return t.print(s.app.out)
}

// cellOf writes a value as SQL does, but for text.
func cellOf(v hrana.Value) string {
	native, err := v.Native()
	switch native := native.(type) {
	case string:
		return native
	case []byte:
		return "x'" + hex.EncodeToString(native) + "'"
	case int64:
		return strconv.FormatInt(native, 10)
	case float64:
		return strconv.FormatFloat(native, 'g', -1, 64)
	}
	if err != nil {
		return err.Error()
	}
	return "NULL"
}

// showCSV prints rows for programs: NULL as nothing, and what is binary as it is.
func (s *sqlSession) showCSV(r *hrana.StmtResult) error {
	w := csv.NewWriter(s.app.out)
	line := make([]string, len(r.Cols))
	for i, col := range r.Cols {
		line[i] = col.Name
	}
	err := w.Write(line)
	for _, row := range r.Rows {
		for i, v := range row {
			switch native, _ := v.Native(); native := native.(type) {
			case nil:
				line[i] = ""
			case []byte:
				line[i] = string(native)
			default:
				line[i] = cellOf(v)
			}
		}
		if err == nil {
			err = w.Write(line)
		}
	}
	w.Flush()
	if err == nil {
		err = w.Error()
	}
	if err != nil {
		return fmt.Errorf("write rows: %w", err)
	}
	return nil
}

// sqlResult is what --json prints for each statement.
type sqlResult struct {
	Columns   []string `json:"columns"`
	Rows      [][]any  `json:"rows"` // a value of bytes is {"base64":"…"}
	Changed   int64    `json:"changed"`
	LastRowID int64    `json:"last_insert_rowid"`
}

// showJSON prints all results as one value, also if the last statement has failed.
func (s *sqlSession) showJSON(all hrana.BatchResult) error {
	results := []sqlResult{}
	for i, r := range all.Results {
		if err := all.Errors[i]; err != nil {
			return s.failed(results, err)
		}
		one := sqlResult{Columns: []string{}, Rows: make([][]any, len(r.Rows)), Changed: r.Affected}
		if r.RowID != nil && r.Affected > 0 {
			one.LastRowID, _ = strconv.ParseInt(*r.RowID, 10, 64)
		}
		for _, col := range r.Cols {
			one.Columns = append(one.Columns, col.Name)
		}
		for j, row := range r.Rows {
			one.Rows[j] = make([]any, len(row))
			for k, v := range row {
				one.Rows[j][k] = jsonOf(v)
			}
		}
		results = append(results, one)
	}
	return s.app.printJSON(results)
}

// failed prints what was done before a statement failed.
func (s *sqlSession) failed(results []sqlResult, why error) error {
	if err := s.app.printJSON(results); err != nil {
		return err
	}
	return why
}

func jsonOf(v hrana.Value) any {
	native, _ := v.Native()
	switch native := native.(type) {
	case []byte:
		return map[string][]byte{"base64": native}
	case int64:
		return json.Number(strconv.FormatInt(native, 10)) // whole, however large
	}
	return native
}
