package shell

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// maxStatement is the size limit of one statement. It equals the node's limit for a request, and stops an
// unclosed quote from pulling the whole script into memory.
const maxStatement = 16 << 20

// kind classifies a statement by its keywords.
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

// state is the scanner's position in the grammar that sqlite3_complete uses. A semicolon ends a statement,
// except in CREATE TRIGGER, which ends only at "; END ;".
type state int

const (
	atStart state = iota
	inStatement
	afterExplain
	// afterCreate means that the scanner has read CREATE or CREATE TEMP, so TRIGGER may follow.
	afterCreate
	inTrigger
	afterTriggerSemicolon
	afterTriggerEnd
)

// next returns the state after a token, which is ";", an upper-case word, or "" for anything else.
func (s state) next(token string) state {
	switch s {
	case inTrigger, afterTriggerSemicolon, afterTriggerEnd:
		switch {
		case token == ";" && s == afterTriggerEnd:
			return atStart
		case token == ";":
			return afterTriggerSemicolon
		case token == "END" && s == afterTriggerSemicolon:
			return afterTriggerEnd
		}
		return inTrigger
	}
	switch token {
	case ";":
		return atStart
	case "EXPLAIN":
		if s == atStart {
			return afterExplain
		}
	case "CREATE":
		if s == atStart || s == afterExplain {
			return afterCreate
		}
	case "TEMP", "TEMPORARY":
		if s == afterCreate {
			return afterCreate
		}
	case "TRIGGER":
		if s == afterCreate {
			return inTrigger
		}
	case "END":
	default:
		if s == afterExplain { // as in EXPLAIN QUERY PLAN
			return afterExplain
		}
	}
	return inStatement
}

// scanner splits a script into SQL statements and dot commands. It ends an SQL statement at the same place as
// sqlite3_complete does. Unlike that function, it reads each byte once and needs no cgo.
type scanner struct {
	in    *bufio.Reader
	line  int   // current line, from 1
	count int   // statements returned so far
	err   error // the error that ended scanning; io.EOF at the end of the input
	// unfinished is set if the input ended inside a statement or a block comment.
	unfinished bool

	text []byte // the current statement so far
}

func newScanner(r io.Reader) *scanner { return &scanner{in: bufio.NewReader(r), line: 1} }

// scan returns the next statement, or io.EOF at the end of the input. The last statement needs no semicolon.
//
// If scanning fails, the returned statement is only good for reporting the error's location, and must not be
// run.
func (s *scanner) scan() (statement, error) {
	st := statement{number: s.count + 1}
	s.text = s.text[:0]
	for at := atStart; ; {
		if at == atStart {
			s.skip("\ufeff") // concatenated files have a byte order mark in the middle
			s.text, st.line = s.text[:0], s.line
		}
		start := len(s.text)
		c, ok := s.read()
		token := ""
		switch {
		case !ok && at == atStart && errors.Is(s.err, io.EOF):
			return st, io.EOF
		case !ok:
			s.unfinished = true
			return s.finish(st)
		case c == ' ' || c == '\t' || c == '\n' || c == '\r' || c == '\f':
			continue
		case c == '-' && s.skip("-"), c == '/' && s.skip("*"):
			s.comment(start)
			continue
		case c == '.' && at == atStart:
			s.readThrough('\n')
			st.kind = kindDot
			return s.finish(st)
		case c == ';' && at == atStart:
			continue
		case c == ';':
			token = ";"
		case c == '\'' || c == '"' || c == '`':
			s.readThrough(c)
		case c == '[':
			s.readThrough(']')
		case isWordByte(c):
			token = s.word(start)
		}
		st.kind = classify(st.kind, s.text, at == atStart, token)
		if at = at.next(token); at == atStart {
			return s.finish(st)
		}
	}
}

// classify decides whether an SQL statement is a query, a write, a COMMIT and so on. It is called for each
// token, and refines its previous result.
func classify(k kind, text []byte, first bool, token string) kind {
	startsWith := func(word string) bool {
		return len(text) > len(word) && bytes.EqualFold(text[:len(word)], []byte(word))
	}
	switch {
	case first:
		return firstWords[token]
	case k == kindQuery && (token == "INTO" || token == "UPDATE" || token == "DELETE") && startsWith("WITH"):
		return kindWrite
	case k == kindRollback && token == "TO":
		// ROLLBACK TO does not end the transaction, so it must not count as a rollback. Treat it like RELEASE,
		// which can also leave the transaction open.
		return kindRelease
	case token == "FOREIGN_KEYS" && startsWith("PRAGMA"):
		return kindOther
	}
	return k
}

// firstWords maps a statement's first keyword to its kind. Other keywords map to the zero value, kindWrite.
var firstWords = map[string]kind{
	"SELECT": kindQuery, "VALUES": kindQuery, "EXPLAIN": kindOther, "WITH": kindQuery,
	"BEGIN": kindBegin, "SAVEPOINT": kindBegin, "COMMIT": kindCommit, "END": kindCommit,
	"ROLLBACK": kindRollback, "RELEASE": kindRelease,
}

// finish returns st with the scanned text filled in. It fails if scanning has failed. It also fails if the text
// is not valid UTF-8, because JSON encoding would silently alter such text.
func (s *scanner) finish(st statement) (statement, error) {
	s.count++
	st.text = strings.TrimRight(string(s.text), " \t\r\n")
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

// read appends the next byte to the statement and returns it. It returns false once s.err is set.
func (s *scanner) read() (c byte, ok bool) {
	if s.err == nil && len(s.text) >= maxStatement {
		s.err = fmt.Errorf("the statement is longer than %d MiB; check for an unclosed quote, or split it", maxStatement>>20)
	}
	if s.err != nil {
		return 0, false
	}
	if c, s.err = s.in.ReadByte(); s.err != nil {
		return 0, false
	}
	if c == '\n' {
		s.line++
	}
	s.text = append(s.text, c)
	return c, true
}

// peek returns the next byte without consuming it, or 0 if there is none.
func (s *scanner) peek() byte {
	if s.err != nil {
		return 0
	}
	next, err := s.in.Peek(1)
	if s.err = err; err != nil {
		return 0
	}
	return next[0]
}

// skip reads prefix if the input continues with it.
func (s *scanner) skip(prefix string) bool {
	if s.peek() != prefix[0] {
		return false
	}
	next, err := s.in.Peek(len(prefix))
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	if string(next) != prefix {
		return false
	}
	for range len(prefix) {
		s.read()
	}
	return true
}

// readThrough reads up to and including the given byte. It returns false if the input ends or fails first.
func (s *scanner) readThrough(end byte) bool {
	for {
		if c, ok := s.read(); !ok || c == end {
			return ok
		}
	}
}

// word reads the rest of the word that starts at s.text[start], and returns it in upper case. It returns ""
// instead if the word is not ASCII, starts with a digit or $, or is longer than any keyword that the scanner
// looks for.
func (s *scanner) word(start int) string {
	ascii := s.text[start] < utf8.RuneSelf
	for isWordByte(s.peek()) {
		c, _ := s.read()
		ascii = ascii && c < utf8.RuneSelf
	}
	if word := s.text[start:]; ascii && word[0] > '9' && len(word) <= len("FOREIGN_KEYS") {
		return strings.ToUpper(string(word))
	}
	return ""
}

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '$' || c >= utf8.RuneSelf
}

// comment reads the rest of the comment that starts at s.text[start]. A comment is not a value, so invalid
// UTF-8 in it is replaced instead of rejected.
func (s *scanner) comment(start int) {
	if s.text[start] == '-' {
		s.readThrough('\n')
		// Only LF ends a "--" comment. In a script with CR line endings, the comment therefore extends to the
		// end of the file, and SQLite would silently skip the statements after it. Reject such a script.
		if errors.Is(s.err, io.EOF) && bytes.ContainsRune(bytes.TrimSpace(s.text[start:]), '\r') {
			s.err = errors.New("the script has CR line endings, which do not end a comment; convert them to LF")
		}
	} else {
		for s.readThrough('*') && !s.skip("/") {
		}
		s.unfinished = s.unfinished || s.err != nil
	}
	if !utf8.Valid(s.text[start:]) {
		s.text = append(s.text[:start], bytes.ToValidUTF8(s.text[start:], []byte("\ufffd"))...)
	}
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
