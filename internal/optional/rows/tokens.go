package rows

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

type token = sqltext.Token

// tokens returns the tokens of SQL from sqlite_schema.
func tokens(sql string) ([]token, error) {
	all := slices.Collect(sqltext.Tokens(sql))
	if len(all) > 0 && all[len(all)-1].Open {
		return nil, fmt.Errorf("%w: unterminated quote in %.80q", ErrCorrupt, sql)
	}
	return all, nil
}

// split splits a token list at the commas outside parentheses.
func split(all []token) (parts [][]token) {
	depth, from := 0, 0
	for i, t := range all {
		switch t.Text {
		case "(":
			depth++
		case ")":
			depth--
		case ",":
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
	if len(all) == 0 || all[0].Text != "(" {
		return nil, all, false
	}
	depth := 0
	for i, t := range all {
		switch t.Text {
		case "(":
			depth++
		case ")":
			if depth--; depth == 0 {
				return all[1:i], all[i+1:], true
			}
		}
	}
	return nil, all, false
}
