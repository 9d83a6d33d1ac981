// Package envfile parses files of environment variables, in the syntax that .env files commonly use.
package envfile

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	assignment = regexp.MustCompile(`^(?:export[ \t]+)?([A-Za-z_][A-Za-z0-9_]*)[ \t]*=`)
	comment    = regexp.MustCompile(`[ \t]#.*`)
)

// Parse returns the variables in text as NAME=VALUE entries, in order.
//
// It accepts blank lines, comments, CRLF line endings and an "export" prefix. A value in quotes may span
// lines. Within double quotes, \n is a line break, and a backslash escapes a quote, backslash, dollar sign or
// backtick. Variables are not expanded. An error names the line but never quotes it, because it may contain
// a secret.
func Parse(text string) (entries []string, err error) {
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	for rest := text; ; {
		if rest = strings.TrimLeft(rest, " \t\n"); rest == "" {
			return entries, nil
		}
		if rest[0] == '#' {
			_, rest, _ = strings.Cut(rest, "\n")
			continue
		}
		before := text[:len(text)-len(rest)]
		fail := func(problem string) error { return fmt.Errorf("line %d: %s", 1+strings.Count(before, "\n"), problem) }
		match := assignment.FindStringSubmatch(rest)
		if match == nil {
			return nil, fail("want NAME=VALUE")
		}
		var value, problem string
		if value, rest, problem = cutValue(rest[len(match[0]):]); problem != "" {
			return nil, fail(problem)
		}
		if strings.ContainsRune(value, 0) {
			return nil, fail("the value contains a NUL byte")
		}
		entries = append(entries, match[1]+"="+value)
	}
}

// cutValue splits text into the value at its start and the lines after that value.
func cutValue(text string) (value, rest, problem string) {
	quoted := strings.TrimLeft(text, " \t")
	if quoted == "" || quoted[0] != '"' && quoted[0] != '\'' {
		value, rest, _ = strings.Cut(text, "\n")
		return strings.Trim(comment.ReplaceAllString(value, ""), " \t"), rest, ""
	}
	var b strings.Builder
	for i, quote := 1, quoted[0]; i < len(quoted); i++ {
		switch c := quoted[i]; {
		case c == quote:
			after, rest, _ := strings.Cut(quoted[i+1:], "\n")
			if after = strings.Trim(after, " \t"); after != "" && after[0] != '#' {
				return "", "", "text follows the closing quote"
			}
			return b.String(), rest, ""
		case c == '\\' && quote == '"' && i+1 < len(quoted) && strings.IndexByte("n\"\\$`", quoted[i+1]) >= 0:
			if i++; quoted[i] == 'n' {
				b.WriteByte('\n')
			} else {
				b.WriteByte(quoted[i])
			}
		default:
			b.WriteByte(c)
		}
	}
	return "", "", "the closing quote is missing"
}
