package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// palette colors text for a terminal. The value false disables colors.
type palette bool

// ANSI escape sequences. The actual shades depend on the terminal's theme.
const (
	bold       = "\x1b[1m"
	red        = "\x1b[31m"
	green      = "\x1b[32m"
	yellow     = "\x1b[33m"
	resetColor = "\x1b[0m"
)

// palette returns a palette for output to w. Colors are enabled if w is a terminal, unless NO_COLOR is nonempty
// or TERM is "dumb".
func (a *app) palette(w io.Writer) palette {
	no, _ := lookupEnv(a.settings.environ, "NO_COLOR")
	kind, _ := lookupEnv(a.settings.environ, "TERM")
	return palette(isTerminal(w) && no == "" && kind != "dumb")
}

// paint returns text in the given color, if colors are enabled.
func (p palette) paint(color, text string) string {
	if !bool(p) || color == "" || text == "" {
		return text
	}
	return color + text + resetColor
}

// state colors the name of a role or state, such as "primary" or "failing", as chosen by colorOf.
func (p palette) state(word string) string { return p.paint(colorOf(word), word) }

// colorOf returns the color of a role, state or result: green for healthy, yellow for transitional or
// uncertain, and red for a problem. It returns "" for a word that has no color assigned.
func colorOf(word string) string {
	// Strip a trailing percentage, so that "seeding 49%" gets the color of "seeding".
	if state, _, ok := strings.Cut(word, " "); ok && strings.HasSuffix(word, "%") {
		word = state
	}
	switch word {
	case "primary", "follower", "streaming", "ok", "alive", "equal":
		return green
	case "candidate", "catching-up", "seeding", "repairing", "lagging", "unknown", "damaged, repaired", notCreatedLabel:
		return yellow
	case "fenced", "refused", "failing", "absent", "DAMAGED", "DIFFERS", "MALFORMED":
		return red
	}
	return ""
}

// table aligns cells in columns separated by two spaces.
type table struct {
	palette palette
	indent  string
	header  []string
	rows    [][]string
}

func newTable(p palette, header ...string) *table { return &table{palette: p, header: header} }

// row appends a row. Cells may hold untrusted text, so control characters are replaced.
func (t *table) row(cells ...string) {
	for i, c := range cells {
		cells[i] = printable(c)
	}
	t.rows = append(t.rows, cells)
}

// print writes the table.
func (t *table) print(w io.Writer) error {
	var widths []int
	for _, cells := range append([][]string{t.header}, t.rows...) {
		for i, c := range cells {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(c))
		}
	}
	var b strings.Builder
	if len(t.header) > 0 {
		t.writeRow(&b, t.header, widths, func(int) string { return bold })
	}
	for _, cells := range t.rows {
		t.writeRow(&b, cells, widths, func(column int) string { return t.cellColor(column, cells[column]) })
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

// writeRow writes one row, with each cell padded to the width of its column. Color codes do not count toward
// the width, and the last cell is not padded.
func (t *table) writeRow(b *strings.Builder, cells []string, widths []int, color func(column int) string) {
	blanks := len(t.indent)
	for i, c := range cells {
		if c != "" {
			b.WriteString(strings.Repeat(" ", blanks))
			b.WriteString(t.palette.paint(color(i), c))
			blanks = 0
		}
		blanks += widths[i] - utf8.RuneCountInString(c) + 2
	}
	b.WriteByte('\n')
}

// cellColor returns the color of a cell, or "". Only the columns ROLE, STATE, RESULT and ALIVE are colored,
// so a node named "primary" stays plain.
func (t *table) cellColor(column int, cell string) string {
	if column >= len(t.header) {
		return ""
	}
	switch t.header[column] {
	case "ROLE", "STATE", "RESULT":
		return cmp.Or(colorOf(cell), map[bool]string{true: red}[strings.HasPrefix(cell, "unknown: ")])
	case "ALIVE":
		return map[string]string{"yes": green, "no": red}[cell]
	}
	return ""
}

// pluralize formats a count and a noun, such as "1 row" or "2 rows".
func pluralize(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
