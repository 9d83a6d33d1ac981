// Package termtext makes text from users and other hosts safe to show on a terminal.
//
// It replaces only the characters that can control a terminal or reorder text. Spaces of any width, joiners, and
// characters that are newer than Go's Unicode tables are part of names and words, so they stay.
package termtext

import (
	"strings"
	"unicode"
)

// IsControl reports whether r can control a terminal or reorder text. That includes tabs and line breaks.
func IsControl(r rune) bool {
	if r <= unicode.MaxLatin1 {
		return unicode.IsControl(r)
	}
	return unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Line returns text as one line. It replaces tabs with spaces, other control characters with question marks, and
// invalid UTF-8 with U+FFFD.
func Line(text string) string {
	if IsPrintableASCII(text) {
		return text
	}
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return ' '
		case IsControl(r):
			return '?'
		}
		return r
	}, text)
}

// IsPrintableASCII reports whether text has only ASCII characters that are not controls. [Line] leaves such a text unchanged.
func IsPrintableASCII[Text string | []byte](text Text) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}
