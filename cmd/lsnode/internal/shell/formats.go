package shell

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/internal/sys/termtext"
)

// maxCell is the number of characters at which the table format truncates a value.
const maxCell = 200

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

// headerRow returns the names of columns as a row, or nil if there are none.
func headerRow(columns []string) (row []value) {
	for _, name := range columns {
		row = append(row, textValue(name))
	}
	return row
}

// tableEncoder writes rows as aligned columns, one page (batch of rows) at a time. A later page can widen a
// column, but never narrows it.
type tableEncoder struct {
	out    *bufio.Writer
	header []value // column names; nil once they are written
	widths []int

	// The cells of the current page, row by row, and their text. Each page reuses this memory.
	cells []tableCell
	text  []byte
}

// tableCell is a formatted value.
type tableCell struct {
	text  []byte
	width int // in characters
}

func (t *tableEncoder) begin(columns []string) {
	t.header, t.widths = headerRow(columns), make([]int, len(columns))
}

func (t *tableEncoder) page(rows [][]value) {
	if len(t.widths) == 0 {
		return
	}
	t.cells, t.text = t.cells[:0], t.text[:0]
	t.addRow(t.header)
	t.header = nil
	for _, row := range rows {
		t.addRow(row)
	}
	for cells := range slices.Chunk(t.cells, len(t.widths)) {
		t.writeLine(cells)
	}
}

// addRow formats a row, and widens the columns to fit it.
func (t *tableEncoder) addRow(row []value) {
	for column, v := range row {
		start := len(t.text)
		t.text = appendCell(t.text, v)
		cell := tableCell{text: t.text[start:], width: utf8.RuneCount(t.text[start:])}
		t.cells, t.widths[column] = append(t.cells, cell), max(t.widths[column], cell.width)
	}
}

// appendCell formats v as a short, printable text.
func appendCell(b []byte, v value) []byte {
	v.data = v.data[:min(len(v.data), (maxCell+1)*utf8.UTFMax)] // The rest cannot be shown.
	start := len(b)
	b = v.append(b)
	if text := b[start:]; len(text) > maxCell || !termtext.IsPrintableASCII(text) {
		return append(b[:start], printable(truncate(string(text), maxCell))...)
	}
	return b
}

func (t *tableEncoder) writeLine(cells []tableCell) {
	// Write the padding only when a nonempty cell follows, so that no line ends in padding.
	line, padding := t.out.AvailableBuffer(), 0
	for column, cell := range cells {
		if len(cell.text) > 0 {
			for ; padding > 0; padding-- {
				line = append(line, ' ')
			}
			line = append(line, cell.text...)
		}
		padding += t.widths[column] - cell.width + 2
	}
	t.out.Write(append(line, '\n'))
}

func (*tableEncoder) end(int64, int64, bool) {}
func (*tableEncoder) close()                 {}

// csvEncoder writes rows as CSV with RFC 4180 quoting. Like sqlite3, it writes NULL as an empty field and empty
// text as "". It does not use encoding/csv, which cannot make that distinction.
type csvEncoder struct {
	out         *bufio.Writer
	spreadsheet bool
	wroteMark   bool
	line        []byte // reused for each row
}

func (c *csvEncoder) begin(columns []string) {
	if len(columns) == 0 {
		return
	}
	if c.spreadsheet && !c.wroteMark {
		c.out.WriteString("\ufeff") // Without a byte order mark, Excel assumes a legacy encoding.
		c.wroteMark = true
	}
	c.page([][]value{headerRow(columns)})
}

func (c *csvEncoder) page(rows [][]value) {
	for _, row := range rows {
		c.line = c.line[:0]
		for i, v := range row {
			if i > 0 {
				c.line = append(c.line, ',')
			}
			c.line = c.appendField(c.line, v)
		}
		c.line = append(c.line, '\n')
		c.out.Write(c.line)
	}
}

func (c *csvEncoder) appendField(b []byte, v value) []byte {
	switch {
	case v.typ == typeNull:
		return b
	case v.typ == typeInteger, v.typ == typeReal:
		return v.append(b)
	// In spreadsheet mode, quote all text, because spreadsheets in some locales also split fields at semicolons
	// and tabs.
	case !c.spreadsheet && !needsQuotes(v.data):
		return append(b, v.data...)
	}
	b = append(b, '"')
	if c.spreadsheet && v.typ == typeBlob {
		return append(v.append(b), '"')
	}
	if c.spreadsheet && startsFormula(v.data) {
		b = append(b, '\'')
	}
	for part := range bytes.SplitAfterSeq(v.data, []byte(`"`)) {
		if b = append(b, part...); bytes.HasSuffix(part, []byte(`"`)) {
			b = append(b, '"')
		}
	}
	return append(b, '"')
}

// needsQuotes reports whether a CSV reader could misread text if it had no quotes.
func needsQuotes(text []byte) bool {
	first, _ := utf8.DecodeRune(text)
	isSpecial := func(c byte) bool { return c == ',' || c == '"' || c == '\r' || c == '\n' }
	return len(text) == 0 || unicode.IsSpace(first) || slices.ContainsFunc(text, isSpecial)
}

// startsFormula reports whether a spreadsheet could evaluate text.
func startsFormula(text []byte) bool {
	trimmed := bytes.TrimLeftFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	first, _ := utf8.DecodeRune(trimmed)
	return strings.ContainsRune("=+-@＝＋－＠", first)
}

func (*csvEncoder) end(int64, int64, bool) {}
func (*csvEncoder) close()                 {}

// jsonEncoder writes an indented array with one object per statement. A blob is written as {"base64":"…"}.
type jsonEncoder struct {
	out           *bufio.Writer
	results, rows int    // how many results have been written, and how many rows of the current result
	row           []byte // reused for each row
}

func (j *jsonEncoder) begin(columns []string) {
	separator := ","
	if j.results == 0 {
		separator = "["
	}
	j.results, j.rows = j.results+1, 0
	names, _ := json.MarshalIndent(columns, "    ", "  ") // Strings can always be encoded.
	fmt.Fprintf(j.out, "%s\n  {\n    \"columns\": %s,\n    \"rows\": [", separator, names)
}

func (j *jsonEncoder) page(rows [][]value) {
	for _, row := range rows {
		b := j.row[:0]
		if j.rows++; j.rows > 1 {
			b = append(b, ',')
		}
		b = append(b, "\n      ["...)
		for i, v := range row {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendJSON(append(b, "\n        "...), v)
		}
		j.row = append(b, "\n      ]"...)
		j.out.Write(j.row)
	}
}

// appendJSON formats v as an element of a row.
func appendJSON(b []byte, v value) []byte {
	switch {
	case v.typ == typeNull:
		return append(b, "null"...)
	case v.typ == typeInteger:
		return v.append(b)
	case v.typ == typeText:
		return jsonwalk.AppendString(b, v.data)
	case v.typ == typeBlob:
		b = append(b, "{\n          \"base64\": \""...)
		return append(base64.StdEncoding.AppendEncode(b, v.data), "\"\n        }"...)
	case math.IsInf(v.real, 0): // JSON has no infinity, but parsers read 9e999 as infinity.
		return append(b, strings.Replace(v.String(), "Inf", "9e999", 1)...)
	}
	return jsonwalk.AppendFloat(b, v.real)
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
