package shell

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/termtext"
)

// maxCell is the number of characters at which the table format truncates a value.
const maxCell = 200

// formatValue formats a value for display: text without quotes, a blob as x'…', and nil as NULL.
func formatValue(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return "x'" + hex.EncodeToString(v) + "'"
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return formatReal(v)
	}
	return "NULL"
}

// formatReal formats f in the notation of the sqlite3 shell. A finite number always has a decimal point. It has
// an exponent if its magnitude is nonzero and below 1e-4, or at least 1e15. Whereas sqlite3 rounds to 15
// digits, formatReal prints as many as are needed to read the same number back.
func formatReal(f float64) string {
	if math.IsInf(f, 0) {
		return strings.TrimPrefix(strconv.FormatFloat(f, 'g', -1, 64), "+")
	}
	notation := byte('f')
	if size := math.Abs(f); size != 0 && (size < 1e-4 || size >= 1e15) {
		notation = 'e'
	}
	digits, exponent, hasExponent := strings.Cut(strconv.FormatFloat(f, notation, -1, 64), "e")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if hasExponent {
		return digits + "e" + exponent
	}
	return digits
}

// printable replaces tabs with spaces, and other characters that could control a terminal with question
// marks.
func printable(text string) string { return termtext.Line(text) }

// printableLines is like printable but preserves newlines and tabs.
func printableLines(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && termtext.IsControl(r) {
			return '?'
		}
		return r
	}, strings.ReplaceAll(text, "\r\n", "\n"))
}

// truncate cuts text after limit characters and appends an ellipsis. Text within the limit is returned
// unchanged.
func truncate(text string, limit int) string {
	for at := range text {
		if limit--; limit < 0 {
			return text[:at] + "…"
		}
	}
	return text
}

// tableEncoder writes rows as aligned columns, one page (batch of rows) at a time. A later page can widen a
// column, but never narrows it.
type tableEncoder struct {
	out    *bufio.Writer
	header []any // column names; nil once they are written
	widths []int
}

func (t *tableEncoder) begin(columns []string) {
	t.header, t.widths = nil, make([]int, len(columns))
	for _, name := range columns {
		t.header = append(t.header, name)
	}
}

func (t *tableEncoder) page(rows [][]any) {
	if t.header != nil {
		rows, t.header = append([][]any{t.header}, rows...), nil
	}
	lines := make([][]string, len(rows))
	for i, row := range rows {
		for column, v := range row {
			cell := printable(truncate(formatValue(v), maxCell))
			lines[i] = append(lines[i], cell)
			t.widths[column] = max(t.widths[column], utf8.RuneCountInString(cell))
		}
	}
	for _, cells := range lines {
		// Write the padding only when a nonempty cell follows, so that no line ends in padding.
		padding := 0
		for column, cell := range cells {
			if cell != "" {
				t.out.WriteString(strings.Repeat(" ", padding) + cell)
				padding = 0
			}
			padding += t.widths[column] - utf8.RuneCountInString(cell) + 2
		}
		t.out.WriteByte('\n')
	}
}

func (*tableEncoder) end(int64, int64, bool) {}
func (*tableEncoder) close()                 {}

// csvEncoder writes rows as CSV with RFC 4180 quoting. Like sqlite3, it writes NULL as an empty field and empty
// text as "". It does not use encoding/csv, which cannot make that distinction.
type csvEncoder struct {
	out         *bufio.Writer
	spreadsheet bool
	wroteMark   bool
}

func (c *csvEncoder) begin(columns []string) {
	if len(columns) == 0 {
		return
	}
	if c.spreadsheet && !c.wroteMark {
		c.out.WriteString("\ufeff") // Without a byte order mark, Excel assumes a legacy encoding.
		c.wroteMark = true
	}
	header := make([]any, len(columns))
	for i, name := range columns {
		header[i] = name
	}
	c.page([][]any{header})
}

func (c *csvEncoder) page(rows [][]any) {
	for _, row := range rows {
		for i, v := range row {
			if i > 0 {
				c.out.WriteByte(',')
			}
			c.out.WriteString(c.field(v))
		}
		c.out.WriteByte('\n')
	}
}

func (c *csvEncoder) field(v any) string {
	var text string
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		text = v
	case []byte:
		if text = string(v); c.spreadsheet {
			text = formatValue(v)
		}
	default:
		return formatValue(v)
	}
	trimmed := strings.TrimLeftFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if first, _ := utf8.DecodeRuneInString(trimmed); c.spreadsheet && strings.ContainsRune("=+-@＝＋－＠", first) {
		text = "'" + text
	}
	// In spreadsheet mode, quote all text, because spreadsheets in some locales also split fields at semicolons
	// and tabs.
	if c.spreadsheet || text == "" || strings.TrimLeftFunc(text, unicode.IsSpace) != text || strings.ContainsAny(text, ",\"\r\n") {
		return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	return text
}

func (*csvEncoder) end(int64, int64, bool) {}
func (*csvEncoder) close()                 {}

// jsonEncoder writes an indented array with one object per statement. A blob is written as {"base64":"…"}.
type jsonEncoder struct {
	out           *bufio.Writer
	results, rows int // how many results have been written, and how many rows of the current result
}

func (j *jsonEncoder) begin(columns []string) {
	separator := ","
	if j.results == 0 {
		separator = "["
	}
	j.results, j.rows = j.results+1, 0
	fmt.Fprintf(j.out, "%s\n  {\n    \"columns\": %s,\n    \"rows\": [", separator, indented(columns, "    "))
}

func (j *jsonEncoder) page(rows [][]any) {
	for _, row := range rows {
		for i, v := range row {
			switch v := v.(type) {
			case []byte:
				row[i] = map[string][]byte{"base64": v}
			case float64:
				if math.IsInf(v, 0) { // JSON has no infinity, but parsers read 9e999 as infinity.
					row[i] = json.Number(strings.Replace(formatReal(v), "Inf", "9e999", 1))
				}
			}
		}
		if j.rows++; j.rows > 1 {
			j.out.WriteByte(',')
		}
		fmt.Fprintf(j.out, "\n      %s", indented(row, "      "))
	}
}

func (j *jsonEncoder) end(changed, rowID int64, complete bool) {
	if j.rows > 0 {
		j.out.WriteString("\n    ")
	}
	fmt.Fprintf(j.out, "],\n    \"changed\": %d,\n    \"last_insert_rowid\": %d", changed, rowID)
	if !complete {
		j.out.WriteString(",\n    \"incomplete\": true")
	}
	j.out.WriteString("\n  }")
}

func (j *jsonEncoder) close() {
	if j.results == 0 {
		j.out.WriteString("[]\n")
	} else {
		j.out.WriteString("\n]\n")
	}
}

// indented returns v as indented JSON. v holds column names or a row, so encoding cannot fail.
func indented(v any, prefix string) []byte {
	text, _ := json.MarshalIndent(v, prefix, "  ")
	return text
}
