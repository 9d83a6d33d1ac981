package sqltext

import "strings"

// QuoteName returns name as a quoted identifier.
func QuoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// QuoteString returns text as a string literal.
func QuoteString(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// Fold converts the ASCII letters of name to lower case, which is how SQLite compares identifiers. It preserves
// all other bytes, even if they are not valid UTF-8.
func Fold(name string) string {
	first := span(name, 0, func(c byte) bool { return c < 'A' || c > 'Z' })
	if first == len(name) {
		return name
	}
	folded := []byte(name)
	for i, c := range folded {
		if 'A' <= c && c <= 'Z' {
			folded[i] = c - 'A' + 'a'
		}
	}
	return string(folded)
}

// Terminate appends a semicolon to a statement. It first closes any open comment or quote, which would swallow
// the semicolon. SQLite stores the trailing comment of an index or view in sqlite_schema.
func Terminate(sql string) string {
	var last Token
	for rest := sql; rest != ""; rest = rest[len(last.Text):] {
		last = Scan(rest)
	}
	switch {
	case !last.Open:
		return sql + ";"
	case last.Type == Blob:
		return sql + "';"
	case last.Text[0] == '-':
		return sql + "\n;"
	case last.Text[0] == '/':
		return sql + "*/;"
	case last.Text[0] == '[':
		return sql + "];"
	}
	return sql + last.Text[:1] + ";"
}
