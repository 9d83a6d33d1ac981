package sqlscript

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/internal/sys/termtext"
)

const (
	// maxRare is how often a control character may occur in a text without getting an escape.
	maxRare = 3
	// maxEscapes limits the nesting of replace(), because the parser's stack is small before SQLite 3.46.
	maxEscapes = 8
)

// text returns an SQL expression for s. Control characters become char(N), which means the same in every database
// encoding.
//
// A term for each line break would make the expression, and SQLite's memory for parsing it, many times as large as
// the text. So frequent control characters get an escape, which one call decodes: replace('a\nb\n…', '\n', char(10)).
func text(s string) string {
	if !utf8.ValidString(s) {
		return fmt.Sprintf("CAST(X'%X' AS TEXT)", s)
	}
	if termtext.IsPrintableASCII(s) || !strings.ContainsFunc(s, termtext.IsControl) {
		return sqltext.QuoteString(s)
	}
	escaped := frequentControls(s)
	if len(escaped) == 0 {
		return concatenation(s)
	}
	// Every backslash must start an escape. The text's own are decoded last, so that they start none.
	if strings.Contains(s, `\`) {
		escaped = append(escaped, '\\')
	}
	var pairs, calls []string
	for _, r := range escaped {
		pairs = append(pairs, string(r), escapeOf(r))
		calls = append(calls, fmt.Sprintf(", '%s', char(%d))", escapeOf(r), r))
	}
	return strings.Repeat("replace(", len(calls)) + concatenation(strings.NewReplacer(pairs...).Replace(s)) + strings.Join(calls, "")
}

// frequentControls returns the control characters of s that get an escape, the most frequent first.
func frequentControls(s string) []rune {
	counts := map[rune]int{}
	for _, r := range s {
		if termtext.IsControl(r) {
			counts[r]++
		}
	}
	maps.DeleteFunc(counts, func(_ rune, count int) bool { return count <= maxRare })
	frequent := slices.SortedFunc(maps.Keys(counts), func(a, b rune) int { return cmp.Or(counts[b]-counts[a], int(a-b)) })
	return frequent[:min(len(frequent), maxEscapes)]
}

// escapeOf returns the escape for a control character or a backslash. No escape is a prefix of another, or has a
// second backslash.
func escapeOf(r rune) string {
	switch r {
	case '\n':
		return `\n`
	case '\r':
		return `\r`
	case '\t':
		return `\t`
	case '\\':
		return `\/`
	}
	return fmt.Sprintf(`\u%04X`, r)
}

// concatenation returns an SQL expression for s, which is not empty, with one term for each control character.
func concatenation(s string) string {
	var parts []string
	for s != "" {
		plain := strings.IndexFunc(s, termtext.IsControl)
		if plain == 0 {
			r, size := utf8.DecodeRuneInString(s)
			parts = append(parts, fmt.Sprintf("char(%d)", r))
			s = s[size:]
			continue
		}
		if plain < 0 {
			plain = len(s)
		}
		parts = append(parts, sqltext.QuoteString(s[:plain]))
		s = s[plain:]
	}
	if len(parts) == 1 {
		return parts[0]
	}
	return "(" + Join(parts, " || ") + ")"
}
