// Package shellword quotes the arguments of commands that lsnode prints for the user to run.
package shellword

import (
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

var plain = lazyregexp.New(`^[\w@%+:,./-][\w@%+:,./=-]*$`) // zsh expands a leading "="

// Quote returns s as one word of a POSIX shell. A word without special characters is returned unchanged.
func Quote(s string) string {
	if plain.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Arguments returns a command's quoted operand, followed by flags that the caller has quoted. An operand that starts with
// a hyphen, as a tenant's name may, comes last and after "--", so that the command does not read it as a flag.
func Arguments(operand, flags string) string {
	if strings.HasPrefix(operand, "-") {
		return strings.TrimSpace(flags + " -- " + Quote(operand))
	}
	return strings.TrimSpace(Quote(operand) + " " + flags)
}
