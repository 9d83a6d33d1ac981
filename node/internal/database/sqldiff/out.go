package sqldiff

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream/sqltext"
)

// Out is a buffered writer for SQL. Write errors are sticky and are returned by [Out.Flush].
type Out struct{ w *bufio.Writer }

// NewOut returns an Out that writes to w.
func NewOut(w io.Writer) Out { return Out{bufio.NewWriter(w)} }

// Flush writes any buffered data and returns the first write error.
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

// Comment writes formatted text as SQL comments, with "-- " before every line.
func (o Out) Comment(format string, args ...any) {
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		_, _ = o.w.WriteString("-- " + printable(line) + "\n") // Write errors are sticky, so Flush returns them later.
	}
}

// statement writes an SQL statement without escaping it. The statement must not contain terminal control
// characters; see safeToPrint.
func (o Out) statement(sql string) { _, _ = o.w.WriteString(sqltext.Terminate(sql) + "\n") }

// safeToPrint reports whether a statement is valid UTF-8 without terminal control characters, apart from tabs
// and line breaks. The literals that this package generates are always safe, but names and schema definitions
// may not be.
func safeToPrint(sql string) bool {
	return utf8.ValidString(sql) && !strings.ContainsFunc(strings.ReplaceAll(sql, "\r\n", "\n"), movesCursor)
}

func movesCursor(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' ||
		r == '\u2029'
}

// printable strips the line ending and replaces terminal control characters, except tabs, with spaces.
func printable(line string) string {
	return strings.Map(func(r rune) rune {
		if movesCursor(r) {
			return ' '
		}
		return r
	}, strings.TrimRight(line, "\r\n"))
}
