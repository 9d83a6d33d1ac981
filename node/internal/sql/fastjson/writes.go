package fastjson

import (
	"bytes"
	"unicode/utf8"
)

// looksLikeWrite guesses from keywords whether the first statement in sql changes the database or acquires
// the write lock.
func looksLikeWrite(sql []byte) bool {
	word, sql := nextWord(sql)
	switch {
	case isOneOf(word, "BEGIN"):
		word, _ = nextWord(sql)
		return isOneOf(word, "IMMEDIATE", "EXCLUSIVE")
	case isOneOf(word, "WITH"):
		// Detect INSERT and REPLACE by their INTO, because the word REPLACE could also be the replace()
		// function.
		for len(word) > 0 && !isOneOf(word, "INTO", "UPDATE", "DELETE") {
			word, sql = nextWord(sql)
		}
		return len(word) > 0
	}
	return isOneOf(word, "INSERT", "UPDATE", "DELETE", "REPLACE", "CREATE", "DROP", "ALTER")
}

func isOneOf(word []byte, keywords ...string) bool {
	for _, k := range keywords {
		if len(word) == len(k) && bytes.EqualFold(word, []byte(k)) {
			return true
		}
	}
	return false
}

// nextWord returns the first word in sql outside comments and quotes, and the text after it. The word is
// empty if there is none.
func nextWord(sql []byte) (word, rest []byte) {
	for len(sql) > 0 && !isWordByte(sql[0]) {
		switch c := sql[0]; {
		case c == '\'' || c == '"' || c == '`':
			_, sql, _ = bytes.Cut(sql[1:], sql[:1])
		case c == '[':
			_, sql, _ = bytes.Cut(sql, []byte("]"))
		case bytes.HasPrefix(sql, []byte("--")):
			_, sql, _ = bytes.Cut(sql, []byte("\n"))
		case bytes.HasPrefix(sql, []byte("/*")):
			_, sql, _ = bytes.Cut(sql[2:], []byte("*/"))
		default:
			sql = sql[1:]
		}
	}
	n := 0
	for n < len(sql) && isWordByte(sql[n]) {
		n++
	}
	return sql[:n], sql[n:]
}

// isWordByte reports whether c can be part of a keyword, an identifier or a parameter name.
func isWordByte(c byte) bool {
	return c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '_' || c == '$' || c == ':' || c == '@' ||
		c >= utf8.RuneSelf
}
