package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// palette tells whether to write in colour.
type palette bool

// The colours, as a terminal's own theme has them.
const (
	bold    = "\x1b[1m"
	red     = "\x1b[31m"
	green   = "\x1b[32m"
	yellow  = "\x1b[33m"
	unpaint = "\x1b[0m"
)

// palette is for what goes to w: colours on a terminal, unless the person, by
// NO_COLOR, or the terminal wants none.
func (a *app) palette(w io.Writer) palette {
	no, _ := lookup(a.settings.environ, "NO_COLOR")
	kind, _ := lookup(a.settings.environ, "TERM")
	return palette(isTerminal(w) && no == "" && kind != "dumb")
}

// paint writes text in a colour.
func (p palette) paint(colour, text string) string {
	if !bool(p) || colour == "" || text == "" {
		return text
	}
	return colour + text + unpaint
}

// state paints a word that says how something is.
func (p palette) state(word string) string { return p.paint(colourOf(word), word) }

// colourOf returns the colour of a role, a state or a result: green for what is
// as it should be, yellow for what is on its way, red for what needs a person.
func colourOf(word string) string {
	if state, _, ok := strings.Cut(word, " "); ok && strings.HasSuffix(word, "%") { // how far it is
		word = state
	}
	switch word {
	case "primary", "follower", "streaming", "ok", "alive", "equal":
		return green
	case "candidate", "catching-up", "seeding", "repairing", "lagging", "unknown", "damaged, repaired", notMade:
		return yellow
	case "fenced", "refused", "failing", "absent", "DAMAGED", "DIFFERS":
		return red
	}
	return ""
}

// table lines up cells in columns, two blanks apart.
type table struct {
	palette palette
	indent  string
	header  []string
	rows    [][]string
}

func newTable(p palette, header ...string) *table { return &table{palette: p, header: header} }

// row adds cells that others have chosen, without what would move a terminal's
// cursor.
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
		t.line(&b, t.header, widths, func(int) string { return bold })
	}
	for _, cells := range t.rows {
		t.line(&b, cells, widths, func(column int) string { return t.colour(column, cells[column]) })
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

// line writes one row. Colours take no place; the last cell is not filled up.
func (t *table) line(b *strings.Builder, cells []string, widths []int, colour func(column int) string) {
	blanks := len(t.indent)
	for i, c := range cells {
		if c != "" {
			b.WriteString(strings.Repeat(" ", blanks))
			b.WriteString(t.palette.paint(colour(i), c))
			blanks = 0
		}
		blanks += widths[i] - utf8.RuneCountInString(c) + 2
	}
	b.WriteByte('\n')
}

// colour returns that of a cell: only columns that hold states have any, since
// names are free to be what they like.
func (t *table) colour(column int, cell string) string {
	if column >= len(t.header) {
		return ""
	}
	switch t.header[column] {
	case "ROLE", "STATE", "RESULT":
		return cmp.Or(colourOf(cell), map[bool]string{true: red}[strings.HasPrefix(cell, "unknown: ")])
	case "ALIVE":
		return map[string]string{"yes": green, "no": red}[cell]
	}
	return ""
}

// counted writes a number of things: of one, without the s.
func counted(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
