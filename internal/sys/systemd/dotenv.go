package systemd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

var (
	exportPrefix = lazyregexp.New(`^export[ \t]+`)
	// ignoredLine matches comments, and the "set -a" lines that are common in files meant to be sourced by a
	// shell.
	ignoredLine = lazyregexp.New(`^(#|;|set [-+]a$|set [-+]o allexport$)`)
	comment     = lazyregexp.New(`[ \t]#`)
	reference   = lazyregexp.New(`^\$(?:\{([^}\n]*)\}|([A-Za-z_][A-Za-z0-9_]*))`)
	// unitLine matches a unit's directives for variables, but not a variable such as Environment=production.
	unitLine = lazyregexp.New(`^Environment([ \t]*=[ \t]*["']?\w+=|File[ \t]*=[ \t]*-?[/%])`)
)

// shellVariables lists variables that the author of a .env file may expect to inherit from a shell. The parser
// expands only variables that the file itself has set, and normally keeps an unknown $NAME as literal text. For
// these names that would surely be a mistake, so it reports an error instead.
var shellVariables = []string{"PATH", "HOME", "PWD", "USER"}

// ParseDotenv parses a .env file and returns its variables as NAME=VALUE, without quoting.
//
// It accepts "export", single and double quotes (also across lines), comments and any line ending. In double quotes,
// it decodes \n, \r and \t.
//
// Outside single quotes, $NAME and ${NAME} expand to variables from earlier lines. If no earlier line sets the
// variable:
//   - ${NAME} is an error.
//   - $PATH, $HOME, $PWD and $USER are errors.
//   - Any other $NAME stays as it is, because generated secrets often contain dollar signs.
//
// A syntax error gives the line number but never quotes the line, because any part of a malformed line may be a
// secret. The common dotenv libraries quote the line, which is why none is used here.
func ParseDotenv(text string) (variables []string, err error) { return parseDotenv(text, false) }

// ParseNewDotenv is like [ParseDotenv] for a file that is not installed yet. It also rejects a line that was pasted from a
// unit, which would set a variable named Environment instead of the intended ones.
func ParseNewDotenv(text string) (variables []string, err error) { return parseDotenv(text, true) }

func parseDotenv(all string, rejectUnitLines bool) (variables []string, err error) {
	all = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(all)
	earlier := &expansion{values: map[string]string{}}
	for text := all; ; {
		if text = strings.TrimLeftFunc(text, isBlank); text == "" {
			return variables, nil
		}
		if line, rest, _ := strings.Cut(text, "\n"); ignoredLine.MatchString(strings.TrimSpace(line)) {
			text = rest
			continue
		}
		before := all[:len(all)-len(text)]
		atLine := func(err error) error { return fmt.Errorf("line %d: %w", 1+strings.Count(before, "\n"), err) }
		if rejectUnitLines && unitLine.MatchString(text) {
			return nil, atLine(errors.New("the directives Environment= and EnvironmentFile= belong in a systemd unit; " +
				"write each of their variables on a line of its own, as NAME=VALUE"))
		}
		text = text[len(exportPrefix.FindString(text)):]
		m := assignment.FindStringSubmatch(text)
		if m == nil {
			return nil, atLine(errors.New("expected NAME=VALUE, where NAME consists of letters, digits and underscores"))
		}
		var value string
		if value, text, err = dotenvValue(text[strings.IndexByte(text, '=')+1:], earlier); err != nil {
			return nil, atLine(err)
		}
		earlier.values[m[1]] = value
		variables = append(variables, m[1]+"="+value)
	}
}

// isBlank reports whether r is whitespace, or an invisible character that editors and web pages add.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

// dotenvValue parses the text after the equals sign of an assignment in a .env file. It returns the value and
// the remaining lines of the file.
func dotenvValue(text string, earlier *expansion) (value, rest string, err error) {
	line, rest, _ := strings.Cut(text, "\n")
	start := strings.TrimLeftFunc(line, isBlank)
	switch first, _ := utf8.DecodeRuneInString(start); {
	case strings.ContainsRune("“”„‘’", first):
		return "", "", errors.New(`the value starts with a typographic quote; use " or '`)
	case first != '"' && first != '\'':
		if at := comment.FindStringIndex(line); at != nil {
			line = line[:at[0]]
		}
		if line = strings.TrimFunc(line, isBlank); strings.HasSuffix(line, `\`) {
			return "", "", errors.New("the value ends with a backslash; put it in single quotes, which may span lines")
		}
		value, err = earlier.expand(line, false)
		return value, rest, err
	}
	text = text[len(line)-len(start):]
	quote, end := text[0], 1
	for ; end < len(text) && text[end] != quote; end++ {
		if quote == '"' && text[end] == '\\' {
			end++
		}
	}
	if end >= len(text) {
		return "", "", errors.New("the closing quote is missing")
	}
	after, rest, _ := strings.Cut(text[end+1:], "\n")
	if after = strings.TrimFunc(after, isBlank); after != "" && after[0] != '#' {
		return "", "", errors.New("unexpected text after the closing quote")
	}
	if value = text[1:end]; quote == '"' {
		value, err = earlier.expand(value, true)
	}
	return value, rest, err
}

// escapes maps the character after a backslash in a double-quoted value to its meaning.
var escapes = map[byte]string{'n': "\n", 'r': "\r", 't': "\t", '"': `"`, '\\': `\`, '$': "$", '`': "`", '\n': ""}

// maxExpansion limits the bytes that all references of a file insert. Otherwise, a few lines that each repeat the
// previous value would exhaust memory.
const maxExpansion = 1 << 20

// expansion holds the variables of a file's earlier lines.
type expansion struct {
	values   map[string]string
	inserted int // bytes that references have inserted so far
}

// expand expands references to earlier variables and, in a double-quoted value, backslash escapes.
func (e *expansion) expand(text string, quoted bool) (string, error) {
	if strings.HasPrefix(text, "$(") && strings.HasSuffix(text, ")") {
		return "", errors.New("command substitution is not supported; write the value itself, in single quotes")
	}
	var out strings.Builder
	for text != "" {
		part, length := text[:1], 1
		if m := reference.FindStringSubmatch(text); m != nil {
			if value, ok := e.values[m[1]+m[2]]; ok {
				if e.inserted += len(value); e.inserted > maxExpansion {
					return "", fmt.Errorf("references to other variables expand to more than %d MiB; "+
						"use single quotes for a literal $", maxExpansion>>20)
				}
				part, length = value, len(m[0])
			} else if m[2] == "" || slices.Contains(shellVariables, m[2]) {
				return "", errors.New("the value refers to a variable that no earlier line sets; " +
					"write the value in full, or use single quotes for a literal $")
			}
		} else if quoted && text[0] == '\\' && len(text) > 1 {
			if meaning, ok := escapes[text[1]]; ok {
				part, length = meaning, 2
			}
		}
		out.WriteString(part)
		text = text[length:]
	}
	return out.String(), nil
}
