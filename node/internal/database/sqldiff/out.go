package sqldiff

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Out is where SQL is written. The first error stays: see [Out.Flush].
type Out struct{ w *bufio.Writer }

// NewOut returns an Out that writes to w.
func NewOut(w io.Writer) Out { return Out{bufio.NewWriter(w)} }

// Flush writes what is buffered, and returns the first error of all writing.
func (o Out) Flush() error {
	if err := o.w.Flush(); err != nil {
		return fmt.Errorf("write differences: %w", err)
	}
	return nil
}

// err returns the first error so far.
func (o Out) err() error {
	_, err := o.w.Write(nil)
	return err
}

// Comment writes text so that no part of it is taken for a statement.
func (o Out) Comment(format string, args ...any) {
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		_, _ = o.w.WriteString("-- " + printable(line) + "\n") // see err
	}
}

// statement writes a statement as it is: see writable.
func (o Out) statement(sql string) { _, _ = o.w.WriteString(ended(sql) + ";\n") }

// writable tells whether a statement can be written as it is. Values never have
// anything that would move a terminal's cursor, but names and definitions may.
func writable(sql string) bool {
	return utf8.ValidString(sql) && !strings.ContainsFunc(strings.ReplaceAll(sql, "\r\n", "\n"), movesCursor)
}

func movesCursor(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' ||
		r == '\u2029'
}

// printable puts blanks for what would move a terminal's cursor.
func printable(line string) string {
	return strings.Map(func(r rune) rune {
		if movesCursor(r) {
			return ' '
		}
		return r
	}, strings.TrimRight(line, "\r\n"))
}
