package sqlscript

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/internal/sys/termtext"
)

// Writer is a buffered writer for SQL. Write errors are sticky and are returned by [Writer.Flush].
type Writer struct {
	w       *bufio.Writer
	size    int64
	longest int
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: bufio.NewWriter(w)} }

// Comment writes formatted text as SQL comments, with "-- " before every line.
func (w *Writer) Comment(format string, args ...any) {
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		w.writeLine("-- " + printable(line))
	}
}

// Statement terminates and writes an SQL statement, which must be [SafeToPrint].
func (w *Writer) Statement(sql string) {
	sql = sqltext.Terminate(sql)
	w.longest = max(w.longest, len(sql))
	w.writeLine(sql)
}

func (w *Writer) writeLine(line string) {
	n, _ := w.w.WriteString(line + "\n") // Flush returns the error.
	w.size += int64(n)
}

// Size returns the number of bytes written, including those still in the buffer.
func (w *Writer) Size() int64 { return w.size }

// Longest returns the size in bytes of the longest statement.
func (w *Writer) Longest() int { return w.longest }

// Flush writes any buffered data and returns the first write error.
func (w *Writer) Flush() error {
	if err := w.w.Flush(); err != nil {
		return fmt.Errorf("write SQL: %w", err)
	}
	return nil
}

// SafeToPrint reports whether a statement is valid UTF-8 without terminal control characters, apart from tabs
// and line breaks. The literals that this package generates are always safe, but names and schema definitions
// may not be.
func SafeToPrint(sql string) bool {
	return utf8.ValidString(sql) && !strings.ContainsFunc(strings.ReplaceAll(sql, "\r\n", "\n"), movesCursor)
}

func movesCursor(r rune) bool { return r != '\n' && r != '\t' && termtext.IsControl(r) }

// printable strips the line ending and replaces terminal control characters, except tabs, with spaces.
func printable(line string) string {
	return strings.Map(func(r rune) rune {
		if movesCursor(r) {
			return ' '
		}
		return r
	}, strings.TrimRight(line, "\r\n"))
}
