package shell

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// MaxStatement is the size limit of one statement. It equals the node's limit for a request, and stops an
// unclosed quote from pulling the whole script into memory.
const MaxStatement = 16 << 20

// kind says how the shell batches a statement.
type kind int

const (
	kindWrite kind = iota // any statement that may change the database
	kindQuery             // SELECT, VALUES, or a WITH statement that does not write
	// kindOther is EXPLAIN or PRAGMA foreign_keys. These do not write, but the node cannot stream their
	// results.
	kindOther
	kindBegin    // BEGIN or SAVEPOINT
	kindCommit   // COMMIT or END
	kindRollback // ROLLBACK, but not to a savepoint
	// kindRelease is RELEASE or ROLLBACK TO, the statements that act on an existing savepoint. Neither ends the
	// transaction, except that releasing the outermost savepoint can commit it.
	kindRelease
	kindDot // a shell command such as .schema
)

// controlsTransaction reports whether a statement of this kind can start or end a transaction.
func (k kind) controlsTransaction() bool {
	return k == kindBegin || k == kindCommit || k == kindRollback || k == kindRelease
}

// statement is an SQL statement or a dot command.
type statement struct {
	text   string // without leading comments and white space
	kind   kind
	number int // position among the statements of the script, from 1
	line   int // line on which the statement starts, from 1
	// readOnly is set on a BEGIN whose transaction is known not to write.
	readOnly bool
}

// classify returns the kind of an SQL statement.
func classify(sql string) kind {
	switch k := sqltext.Classify(sql); {
	case k == sqltext.Query:
		return kindQuery
	case k == sqltext.Explain:
		return kindOther
	case k.Begins(), k == sqltext.Savepoint:
		return kindBegin
	case k == sqltext.Commit:
		return kindCommit
	case k == sqltext.Rollback:
		return kindRollback
	case k.ControlsTransaction():
		return kindRelease
	}
	// Other pragmas count as writes, because a read-only transaction rejects some that change no rows, such as
	// journal_mode.
	if name, _ := sqltext.ParsePragma(sql); name == "foreign_keys" {
		return kindOther
	}
	return kindWrite
}

// scanner splits a script into SQL statements and dot commands, reading it incrementally.
type scanner struct {
	in     io.Reader
	unread string // input that was read but not yet scanned
	buf    []byte // scratch space for reading
	inErr  error  // the error that follows unread; io.EOF at the end of the input

	line  int   // current line, from 1
	count int   // statements returned so far
	err   error // the error that ended scanning; io.EOF at the end of the input
	// unfinished is set if the input ended inside a statement or a block comment.
	unfinished bool

	text []byte // the current statement so far
}

func newScanner(r io.Reader) *scanner { return &scanner{in: r, line: 1} }

// scan returns the next statement, or io.EOF at the end of the input. The last statement needs no semicolon.
//
// If scanning fails, the returned statement is only good for reporting the error's location, and must not be
// run.
func (s *scanner) scan() (statement, error) {
	st := statement{number: s.count + 1}
	var splitter sqltext.Splitter
	for {
		atStart := splitter.Between()
		if atStart {
			s.text, st.line = s.text[:0], s.line
		}
		t := s.next(sqltext.Scan)
		switch {
		case t.Type == sqltext.End && atStart && errors.Is(s.err, io.EOF):
			return st, io.EOF
		case t.Type == sqltext.End:
			s.unfinished = true
			return s.finish(st)
		case atStart && t.Text[0] == '.':
			s.next(restOfLine)
			st.kind = kindDot
			return s.finish(st)
		}
		if splitter.Add(t); splitter.Between() && !atStart {
			return s.finish(st)
		}
	}
}

// restOfLine returns the text through the first line feed as one token.
func restOfLine(text string) sqltext.Token {
	if n := strings.IndexByte(text, '\n'); n >= 0 {
		text = text[:n+1]
	}
	return sqltext.Token{Text: text, Type: sqltext.Symbol}
}

// next appends the next token, as found by the scan function, to the statement and returns it. If there is none,
// next sets s.err and returns a token of the type End.
func (s *scanner) next(scan func(string) sqltext.Token) sqltext.Token {
	if s.err != nil {
		return sqltext.Token{}
	}
	t := scan(s.unread)
	// A token that reaches the end of the available input may continue, unless it ends a statement or a line.
	cutShort := func() bool {
		return len(t.Text) == len(s.unread) && (t.Open || t.Type != sqltext.Symbol ||
			t.Text != ";" && !strings.HasSuffix(t.Text, "\n"))
	}
	for cutShort() && s.inErr == nil && len(s.text)+len(t.Text) <= MaxStatement {
		s.fill()
		t = scan(s.unread)
	}
	switch {
	case len(s.text)+len(t.Text) > MaxStatement:
		s.err = fmt.Errorf("the statement is longer than %d MiB; check for an unclosed quote, split it, "+
			"or run the script with sqlite3 on the primary", MaxStatement>>20)
	case t.Text == "", cutShort() && !errors.Is(s.inErr, io.EOF):
		s.err = s.inErr
	}
	s.unread = s.unread[len(t.Text):]
	s.line += strings.Count(t.Text, "\n")
	if t.Type == sqltext.Comment {
		s.addComment(t)
	} else {
		s.text = append(s.text, t.Text...)
	}
	if s.err != nil {
		return sqltext.Token{}
	}
	return t
}

// fill reads more input. Within a long token it doubles the available input, so that the repeated scans of that
// token take linear time.
func (s *scanner) fill() {
	const chunk = 4 << 10
	size, atLeast := chunk, 1
	if len(s.unread) > chunk {
		size, atLeast = len(s.unread), len(s.unread)
	}
	s.buf = slices.Grow(s.buf[:0], size)
	for len(s.buf) < atLeast && s.inErr == nil {
		var n int
		n, s.inErr = s.in.Read(s.buf[len(s.buf):size])
		s.buf = s.buf[:len(s.buf)+n]
	}
	s.unread += string(s.buf)
}

// addComment appends a comment to the statement. A comment is not a value, so invalid UTF-8 in it is replaced
// instead of rejected.
func (s *scanner) addComment(t sqltext.Token) {
	s.text = append(s.text, strings.ToValidUTF8(t.Text, "\ufffd")...)
	switch {
	case !t.Open || s.err != nil:
	case t.Text[0] == '/':
		s.unfinished = true
	// Only LF ends a "--" comment. In a script with CR line endings, the comment therefore extends to the end of
	// the file, and SQLite would silently skip the statements after it. Reject such a script.
	case strings.Contains(strings.TrimSpace(t.Text), "\r"):
		s.err = errors.New("the script has CR line endings, which do not end a comment; convert them to LF")
	}
}

// finish returns st with its text and kind filled in. It fails if scanning has failed. It also fails if the text
// is not valid UTF-8, because JSON encoding would silently alter such text.
func (s *scanner) finish(st statement) (statement, error) {
	s.count++
	st.text = strings.TrimRight(string(s.text), " \t\r\n")
	if st.kind != kindDot {
		st.kind = classify(st.text)
	}
	if s.err != nil && !errors.Is(s.err, io.EOF) {
		return st, s.err
	}
	if utf8.ValidString(st.text) {
		return st, nil
	}
	rest := st.text
	for r, size := utf8.DecodeRuneInString(rest); r != utf8.RuneError || size > 1; r, size = utf8.DecodeRuneInString(rest) {
		rest = rest[size:]
	}
	return st, fmt.Errorf("byte 0x%02X on line %d is not valid UTF-8; convert the script, for example with "+
		"\"iconv -f WINDOWS-1252 -t UTF-8\", or write the value as CAST(x'…' AS TEXT)",
		rest[0], st.line+strings.Count(st.text[:len(st.text)-len(rest)], "\n"))
}

// isComplete reports whether text ends outside any statement and block comment. It also returns true if
// scanning stops with an error, so that running the text reports that error.
func isComplete(text string) bool {
	s := newScanner(strings.NewReader(text))
	for s.err == nil {
		// Ignore scan errors here. They occur again, and are reported, when the text is executed.
		_, _ = s.scan()
	}
	return !s.unfinished || !errors.Is(s.err, io.EOF)
}
