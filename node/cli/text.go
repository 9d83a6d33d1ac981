package cli

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// tell writes a message for people to standard error. Names, paths and other programs' errors in
// it can't move a terminal's cursor.
func (a *app) tell(format string, values ...any) {
	fmt.Fprint(a.err, readable(fmt.Sprintf(format, values...)))
}

// readable puts question marks for what a terminal would obey, in text of several lines.
func readable(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = printable(line)
	}
	return strings.Join(lines, "\n")
}

// printable does that for one line: a line break is one more thing that goes.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsPrint(r), r == '\u00a0':
			return r
		case r == '\t':
			return ' '
		}
		return '?'
	}, s)
}

// localOnly are the commands that take file names and tell no node of them.
var localOnly = []string{"restore", "release", "archive", "quarantine", "config", "token", "completion", "complete",
	"demo", "demo-app", "guard", "sql-worker"}

// checkText refuses settings that can't be told as they are: nodes and files of a data dir speak
// UTF-8, in which other bytes would become another name.
func checkText(args, environ []string) error {
	for i, arg := range args {
		if utf8.ValidString(arg) || slices.Contains(localOnly, args[0]) {
			continue
		}
		return fmt.Errorf("argument %d, %+q, is not UTF-8: rename what it names, or reach that by a link whose name is", i+1,
			arg)
	}
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, envName("")) && !utf8.ValidString(value) {
			return fmt.Errorf("%s=%+q in the environment is not UTF-8: rename what it names, or reach that by a link whose name is",
				name, value)
		}
	}
	return nil
}

// word is one of several that a flag takes, in capitals too.
type word string

// UnmarshalText reads it.
func (w *word) UnmarshalText(text []byte) error {
	*w = word(strings.ToLower(string(text)))
	return nil
}
