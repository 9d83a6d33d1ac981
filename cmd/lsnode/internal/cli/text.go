package cli

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/termtext"
)

// messagef prints a message to standard error. It replaces control characters other than newlines, so that
// names, paths and remote errors cannot inject terminal escape sequences.
func (a *app) messagef(format string, values ...any) {
	fmt.Fprint(a.err, printableLines(fmt.Sprintf(format, values...)))
}

// printableLines replaces control characters in text, but preserves newlines.
func printableLines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = printable(line)
	}
	return strings.Join(lines, "\n")
}

// printableError is like printable for an error's text, in which newlines separate joined errors.
func printableError(text string) string { return printable(strings.ReplaceAll(text, "\n", "; ")) }

// printable replaces tabs with spaces, and other control characters, including newlines, with question marks.
func printable(s string) string { return termtext.Line(s) }

// localOnly lists commands that may take file names that are not valid UTF-8. These commands never send a file
// name to a node, whose API requires UTF-8.
var localOnly = []string{"on-primary", "restore", "release", "archive", "quarantine", "config", "token", "completion", "complete",
	"demo", "demo-app", "guard", "sql-worker"}

// checkUTF8 rejects arguments and LSNODE_ environment variables that are not valid UTF-8. The API and the files
// in the data directory store text as UTF-8, so they would silently alter a file name that has invalid bytes.
// Arguments are not checked for the commands in localOnly, which send no file names to a node, nor are those that "once" only
// passes to its command.
func checkUTF8(args, environ []string) error {
	for i, arg := range args {
		if args[0] == "once" && arg == "--" {
			break
		}
		if utf8.ValidString(arg) || slices.Contains(localOnly, args[0]) {
			continue
		}
		return fmt.Errorf("argument %d, %+q, is not UTF-8; rename the file, or use a symbolic link with a UTF-8 name", i+1,
			arg)
	}
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, envName("")) && !utf8.ValidString(value) {
			return fmt.Errorf("%s=%+q in the environment is not UTF-8; rename the file, or use a symbolic link with a UTF-8 name",
				name, value)
		}
	}
	return nil
}

// enumValue is the value of a case-insensitive enum flag.
type enumValue string

// UnmarshalText stores text in lower case.
func (w *enumValue) UnmarshalText(text []byte) error {
	*w = enumValue(strings.ToLower(string(text)))
	return nil
}
