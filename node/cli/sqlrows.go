package cli

import (
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// maxCell is the number of characters at which table output truncates a value.
const maxCell = 200

// show prints a statement's rows. If the statement has no result columns, show prints the number of changed
// rows, unless that is zero.
func (s *sqlSession) show(r *hrana.StmtResult) error {
	if len(r.Cols) == 0 {
		if r.Affected > 0 {
			s.app.messagef("%s changed\n", pluralize(int(r.Affected), "row"))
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
	t := newTable(false, names...) // No colors: a result column named STATE, for example, would be colored like a status.
	for _, row := range r.Rows {
		cells := make([]string, len(row))
		for i, v := range row {
			text := []rune(formatCell(v))
			if len(text) > maxCell {
				text = append(text[:maxCell], '…')
			}
			cells[i] = string(text)
		}
		t.row(cells...)
	}
	return t.print(s.app.out)
}

// formatCell formats v for display: text without quotes, a blob as x'…', and a null as NULL.
func formatCell(v hrana.Value) string {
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

// showCSV prints rows as CSV, with NULL as an empty field and blobs as raw bytes.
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
				line[i] = formatCell(v)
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

// sqlResult is the --json output for one statement.
type sqlResult struct {
	Columns   []string `json:"columns"`
	Rows      [][]any  `json:"rows"` // a blob is encoded as {"base64":"…"}
	Changed   int64    `json:"changed"`
	LastRowID int64    `json:"last_insert_rowid"`
}

// showJSON prints the results as one JSON array. If a statement failed, it prints the preceding results and
// returns the error.
func (s *sqlSession) showJSON(all hrana.BatchResult) error {
	results := []sqlResult{}
	for i, r := range all.Results {
		if err := all.Errors[i]; err != nil {
			return s.showPartial(results, err)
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

// showPartial prints the results that precede a failed statement and returns that statement's error.
func (s *sqlSession) showPartial(results []sqlResult, why error) error {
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
		return json.Number(strconv.FormatInt(native, 10)) // Encode all digits of the 64-bit integer.
	}
	return native
}
