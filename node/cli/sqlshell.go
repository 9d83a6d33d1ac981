package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"golang.org/x/term"
)

// shellHelp is the output of .help.
const shellHelp = `A statement ends with a semicolon, and may have several lines.
.tables          names of tables and views
.schema [TABLE]  how they were made
.quit            end; so does Ctrl-D
`

// shell runs the interactive SQL shell. It returns false without doing anything if standard input is not a
// terminal.
func (s *sqlSession) shell() (done bool, err error) {
	in, ok := s.app.in.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return false, nil
	}
	state, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return true, fmt.Errorf("read from the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(int(in.Fd()), state)) }()
	t := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, s.app.out}, "")
	// Raw mode needs "\r\n" line endings, so send all output through t, which converts them.
	s.app = &app{ctx: s.app.ctx, out: t, err: t, settings: s.app.settings}
	s.app.messagef("%s, through the node at %s. .help says what there is beside SQL.\n", s.DB, s.client.Address)
	return true, errors.Join(s.readLoop(t.ReadLine, t.SetPrompt), s.close(false))
}

// readLoop reads lines and executes each complete statement, until end of input or .quit. It prints a
// statement's error and continues.
func (s *sqlSession) readLoop(line func() (string, error), prompt func(string)) error {
	for text := ""; ; {
		prompt(map[bool]string{true: s.DB + "> ", false: strings.Repeat(" ", len(s.DB)-1) + "-> "}[text == ""])
		next, err := s.awaitLine(line)
		if errors.Is(err, io.EOF) || s.app.ctx.Err() != nil {
			return nil
		}
		if err != nil && !errors.Is(err, term.ErrPasteIndicator) {
			return fmt.Errorf("read from the terminal: %w", err)
		}
		if text == "" && strings.HasPrefix(strings.TrimSpace(next), ".") {
			if next, err = dotCommand(next); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				s.app.messagef("%v\n", err)
				continue
			}
		}
		if text += next + "\n"; strings.TrimSpace(text) != "" && !endsStatement(text) {
			continue
		}
		if err := s.run(text); err != nil {
			s.app.messagef("%v\n", err)
		}
		text = ""
	}
}

// dotCommand translates a command such as .tables into SQL. It returns [io.EOF] for .quit and .exit. For
// .help and unknown commands it returns the help text as an error.
func dotCommand(line string) (sql string, err error) {
	const objects = "SELECT %s FROM sqlite_schema WHERE name NOT LIKE 'sqlite\\_%%' ESCAPE '\\' AND %s ORDER BY name;"
	words := strings.Fields(line)
	switch {
	case words[0] == ".quit" || words[0] == ".exit":
		return "", io.EOF
	case words[0] == ".tables" && len(words) == 1:
		return fmt.Sprintf(objects, "name, type", "type IN ('table', 'view')"), nil
	case words[0] == ".schema" && len(words) == 1:
		return fmt.Sprintf(objects, "sql", "sql IS NOT NULL"), nil
	case words[0] == ".schema" && len(words) == 2:
		return fmt.Sprintf(objects, "sql", "sql IS NOT NULL AND tbl_name = '"+strings.ReplaceAll(words[1], "'", "''")+"'"),
			nil
	}
	return "", errors.New(strings.TrimSuffix(shellHelp, "\n"))
}

var (
	// quotedOrComment matches string literals, quoted identifiers and comments, in which a semicolon does not
	// end a statement.
	quotedOrComment = regexp.MustCompile("(?s)'[^']*'|\"[^\"]*\"|`[^`]*`|\\[[^]]*\\]|--[^\n]*|/\\*.*?\\*/")
	unclosed        = regexp.MustCompile("['\"`\\[]|/\\*")
	trigger         = regexp.MustCompile(`(?i)^\s*CREATE\s+(TEMP\s+|TEMPORARY\s+)?TRIGGER\b`)
	triggerEnd      = regexp.MustCompile(`(?i);\s*END\s*;\s*$`)
)

// endsStatement reports whether text ends with a complete SQL statement.
func endsStatement(text string) bool {
	text = quotedOrComment.ReplaceAllString(text, " x ")
	if unclosed.MatchString(text) {
		return false
	}
	last := strings.TrimSpace(strings.ReplaceAll(text, " x ", " "))
	if trigger.MatchString(text) {
		return triggerEnd.MatchString(text)
	}
	return strings.HasSuffix(last, ";")
}
