package sqltext

import (
	"iter"
	"strings"
)

// Type is the lexical category of a token.
type Type uint8

// Token types.
const (
	End        Type = iota // the end of the text
	Space                  // white space or a byte order mark
	Comment                // includes the line feed that ends a "--" comment
	Word                   // a keyword or an unquoted identifier
	QuotedName             // "name", `name` or [name]
	String                 // 'text'
	Blob                   // x'00ff'
	Number                 // unsigned; includes any letters that follow, which SQLite rejects
	Parameter              // ?1, :name, @name or $name
	Symbol                 // any other single byte
)

// Token is one lexical element of SQL text.
type Token struct {
	Text string // as written, including any quotes
	Type Type
	Open bool // the text ended before the token's closing quote or the end of the comment
}

// Is reports whether t is the given keyword or symbol. A keyword must be passed in upper case, and matches in
// any case.
func (t Token) Is(text string) bool {
	if len(t.Text) != len(text) {
		return false
	}
	for i := range len(text) {
		if upper(t.Text[i]) != text[i] {
			return false
		}
	}
	return true
}

// IsName reports whether t can name a table or column. SQLite also accepts a string as a name.
func (t Token) IsName() bool { return t.Type == Word || t.Type == QuotedName || t.Type == String }

// Value returns the text of t without quotes and escapes. For a blob, it returns the hexadecimal digits.
func (t Token) Value() string {
	switch {
	case t.Open:
	case t.Type == Blob:
		return t.Text[2 : len(t.Text)-1]
	case t.Type == QuotedName && t.Text[0] == '[':
		return t.Text[1 : len(t.Text)-1]
	case t.Type == QuotedName, t.Type == String:
		mark := t.Text[:1]
		return strings.ReplaceAll(t.Text[1:len(t.Text)-1], mark+mark, mark)
	}
	return t.Text
}

// Scan returns the first token of sql, which may be white space or a comment. The token is empty only if sql is.
func Scan(sql string) Token {
	if sql == "" {
		return Token{}
	}
	switch c := sql[0]; {
	case isSpace(c):
		return Token{Text: sql[:span(sql, 1, isSpace)], Type: Space}
	case c == 0xef && strings.HasPrefix(sql, byteOrderMark):
		return Token{Text: byteOrderMark, Type: Space}
	case upper(c) == 'X' && at(sql, 1) == '\'':
		return enclosed(Blob, sql, 2, "'")
	case isDigit(c), c == '.' && isDigit(at(sql, 1)):
		return Token{Text: sql[:numberLength(sql)], Type: Number}
	case c == '$', c == ':', c == '@', c == '#':
		return Token{Text: sql[:parameterLength(sql)], Type: Parameter}
	case isWordByte(c):
		return Token{Text: sql[:span(sql, 1, isWordByte)], Type: Word}
	case c == '?':
		return Token{Text: sql[:span(sql, 1, isDigit)], Type: Parameter}
	case c == '\'':
		return quoted(String, sql)
	case c == '"', c == '`':
		return quoted(QuotedName, sql)
	case c == '[':
		return enclosed(QuotedName, sql, 1, "]")
	case c == '-' && at(sql, 1) == '-':
		return enclosed(Comment, sql, 2, "\n")
	case c == '/' && at(sql, 1) == '*':
		return enclosed(Comment, sql, 2, "*/")
	}
	return Token{Text: sql[:1], Type: Symbol}
}

// Next returns the first token of sql that is not white space or a comment, and the text after it.
func Next(sql string) (_ Token, rest string) {
	for {
		t := Scan(sql)
		if sql = sql[len(t.Text):]; t.Type != Space && t.Type != Comment {
			return t, sql
		}
	}
}

// Tokens iterates over the tokens of sql, omitting white space and comments.
func Tokens(sql string) iter.Seq[Token] {
	return func(yield func(Token) bool) {
		for t, rest := Next(sql); t.Type != End && yield(t); {
			t, rest = Next(rest)
		}
	}
}

const byteOrderMark = "\ufeff"

// enclosed returns the token that extends through the first closer at or after the offset from.
func enclosed(typ Type, sql string, from int, closer string) Token {
	n := strings.Index(sql[from:], closer)
	if n < 0 {
		return Token{Text: sql, Type: typ, Open: true}
	}
	return Token{Text: sql[:from+n+len(closer)], Type: typ}
}

// quoted returns the token that starts with a quotation mark, in which a doubled mark stands for itself.
func quoted(typ Type, sql string) Token {
	t := enclosed(typ, sql, 1, sql[:1])
	for at(sql, len(t.Text)) == sql[0] {
		t = enclosed(typ, sql, len(t.Text)+1, sql[:1])
	}
	return t
}

func numberLength(sql string) int {
	isDecimal := func(c byte) bool { return isDigit(c) || c == '_' }
	n := span(sql, 0, isDecimal)
	if at(sql, n) == '.' {
		n = span(sql, n+1, isDecimal)
	}
	if sign := at(sql, n+1); upper(at(sql, n)) == 'E' && (sign == '+' || sign == '-') && isDigit(at(sql, n+2)) {
		n += 2
	}
	return span(sql, n, isWordByte) // an unsigned exponent, or the rest of a hexadecimal number
}

// parameterLength measures a named parameter. As in Tcl, the name may contain "::" and end with a subscript in
// parentheses, where quotes and semicolons have no special meaning.
func parameterLength(sql string) int {
	n := span(sql, 1, isWordByte)
	for strings.HasPrefix(sql[n:], "::") {
		n = span(sql, n+2, isWordByte)
	}
	if n > 1 && at(sql, n) == '(' {
		if n = span(sql, n, func(c byte) bool { return c != ')' && !isSpace(c) }); at(sql, n) == ')' {
			n++
		}
	}
	return n
}

// span returns the offset of the first byte at or after the offset from that does not satisfy ok.
func span(sql string, from int, ok func(byte) bool) int {
	for from < len(sql) && ok(sql[from]) {
		from++
	}
	return from
}

// at returns the byte at offset i, or 0 beyond the end.
func at(sql string, i int) byte {
	if i < len(sql) {
		return sql[i]
	}
	return 0
}

func upper(c byte) byte {
	if 'a' <= c && c <= 'z' {
		return c - 'a' + 'A'
	}
	return c
}

func isSpace(c byte) bool { return c == ' ' || '\t' <= c && c <= '\r' }
func isDigit(c byte) bool { return '0' <= c && c <= '9' }
func isWordByte(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || isDigit(c) || c == '_' || c == '$' || c >= 0x80
}
