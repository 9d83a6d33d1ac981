package rows

import (
	"fmt"
	"strings"
)

// token is an SQL token. kind is 'i' for a bare word, 'q' for a quoted identifier, 's' for a string, 'n'
// for a number, 'x' for a blob, and otherwise the punctuation character itself.
type token struct {
	kind byte
	text string
}

func (t token) is(word string) bool { return t.kind == 'i' && strings.EqualFold(t.text, word) }
func (t token) name() bool          { return t.kind == 'i' || t.kind == 'q' || t.kind == 's' }

func isWordByte(c byte) bool {
	return c >= 0x80 || c == '_' || c == '$' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

func tokens(sql string) (all []token, err error) {
	for i := 0; i < len(sql); {
		c := sql[i]
		switch {
		case strings.IndexByte(" \t\r\n\f", c) >= 0:
			i++
		case strings.HasPrefix(sql[i:], "--"):
			end := strings.IndexByte(sql[i:], '\n')
			if end < 0 {
				return all, nil
			}
			i += end + 1
		case strings.HasPrefix(sql[i:], "/*"):
			end := strings.Index(sql[i+2:], "*/")
			if end < 0 {
				return all, nil
			}
			i += end + 4
		case c == '\'' || c == '"' || c == '`' || c == '[':
			text, n, ok := quoted(sql[i:])
			if !ok {
				return nil, fmt.Errorf("%w: unterminated quote in %.80q", ErrCorrupt, sql)
			}
			kind := byte('q')
			if c == '\'' {
				kind = 's'
			}
			all = append(all, token{kind, text})
			i += n
		case (c == 'x' || c == 'X') && i+1 < len(sql) && sql[i+1] == '\'':
			text, n, ok := quoted(sql[i+1:])
			if !ok {
				return nil, fmt.Errorf("%w: unterminated quote in %.80q", ErrCorrupt, sql)
			}
			all = append(all, token{'x', text})
			i += n + 1
		case '0' <= c && c <= '9' || c == '.' && i+1 < len(sql) && '0' <= sql[i+1] && sql[i+1] <= '9':
			from := i
			for i < len(sql) && (isWordByte(sql[i]) || sql[i] == '.' || (sql[i] == '+' || sql[i] == '-') && sql[i-1]|0x20 == 'e' &&
				!strings.HasPrefix(sql[from:], "0x") && !strings.HasPrefix(sql[from:], "0X")) {
				i++
			}
			all = append(all, token{'n', sql[from:i]})
		case isWordByte(c):
			from := i
			for i < len(sql) && isWordByte(sql[i]) {
				i++
			}
			all = append(all, token{'i', sql[from:i]})
		default:
			all = append(all, token{c, sql[i : i+1]})
			i++
		}
	}
	return all, nil
}

func quoted(s string) (text string, n int, ok bool) {
	end := s[0]
	if end == '[' {
		n := strings.IndexByte(s, ']')
		if n < 0 {
			return "", 0, false
		}
		return s[1:n], n + 1, true
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		if s[i] != end {
			b.WriteByte(s[i])
		} else if i+1 < len(s) && s[i+1] == end {
			b.WriteByte(end)
			i++
		} else {
			return b.String(), i + 1, true
		}
	}
	return "", 0, false
}

// split splits a token list at the commas outside parentheses.
func split(all []token) (parts [][]token) {
	depth, from := 0, 0
	for i, t := range all {
		switch t.kind {
		case '(':
			depth++
		case ')':
			depth--
		case ',':
			if depth == 0 {
				parts = append(parts, all[from:i])
				from = i + 1
			}
		}
	}
	return append(parts, all[from:])
}

// inner splits a token list that starts with a parenthesized group. It returns the tokens inside the
// parentheses and the tokens after them. ok is false if the list does not start with a balanced group.
func inner(all []token) (in, rest []token, ok bool) {
	if len(all) == 0 || all[0].kind != '(' {
		return nil, all, false
	}
	depth := 0
	for i, t := range all {
		switch t.kind {
		case '(':
			depth++
		case ')':
			if depth--; depth == 0 {
				return all[1:i], all[i+1:], true
			}
		}
	}
	return nil, all, false
}
