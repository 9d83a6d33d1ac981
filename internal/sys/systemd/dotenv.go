package systemd

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	exportPrefix = regexp.MustCompile(`^export[ \t]+`)
	// ignoredLine matches comments, and the "set -a" lines that are common in files meant to be sourced by a
	// shell.
	ignoredLine = regexp.MustCompile(`^(#|;|set [-+]a$|set [-+]o allexport$)`)
	comment     = regexp.MustCompile(`[ \t]#`)
	reference   = regexp.MustCompile(`^\$(?:\{([^}\n]*)\}|([A-Za-z_][A-Za-z0-9_]*))`)
	// unitLine matches a unit's directives for variables, but not a variable such as Environment=production.
	unitLine = regexp.MustCompile(`^Environment([ \t]*=[ \t]*["']?\w+=|File[ \t]*=[ \t]*-?[/%])`)
)

// shellVariables lists variables that the author of a .env file may expect to inherit from a shell. The parser
// expands only variables that the file itself has set, and normally keeps an unknown $NAME as literal text. For
// these names that would surely be a mistake, so it reports an error instead.
var shellVariables = []string{"PATH", "HOME", "PWD", "USER"}

// ParseDotenv parses a .env file and returns its variables as NAME=VALUE, without quoting.
//
// It accepts "export", single and double quotes (also across lines), comments, any line ending, a byte order
// mark and UTF-16.
//
// Outside single quotes, $NAME and ${NAME} expand to variables from earlier lines. If no earlier line sets the
// variable:
//   - ${NAME} is an error.
//   - $PATH, $HOME, $PWD and $USER are errors.
//   - Any other $NAME stays as it is, because generated secrets often contain dollar signs.
//
// A syntax error gives the line number but never quotes the line, because any part of a malformed line may be a
// secret. The common dotenv libraries quote the line, which is why none is used here.
func ParseDotenv(data []byte) (variables []string, err error) { return parseDotenv(data, false) }

// ParseNewDotenv is like [ParseDotenv] for a file that is not installed yet. It also rejects a line that was pasted from a
// unit, which would set a variable named Environment instead of the intended ones.
func ParseNewDotenv(data []byte) (variables []string, err error) { return parseDotenv(data, true) }

func parseDotenv(data []byte, rejectUnitLines bool) (variables []string, err error) {
	all, err := decodeText(data)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for text := all; ; {
		if text = strings.TrimLeftFunc(text, isBlank); text == "" {
			return variables, nil
		}
		if line, rest, _ := strings.Cut(text, "\n"); ignoredLine.MatchString(strings.TrimSpace(line)) {
			text = rest
			continue
		}
		number := 1 + strings.Count(all[:len(all)-len(text)], "\n")
		if rejectUnitLines && unitLine.MatchString(text) {
			return nil, fmt.Errorf("line %d: Environment= and EnvironmentFile= belong in a systemd unit; "+
				"write each of their variables on a line of its own, as NAME=VALUE", number)
		}
		text = text[len(exportPrefix.FindString(text)):]
		m := assignment.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("line %d: expected NAME=VALUE, where NAME consists of letters, digits and underscores", number)
		}
		var value string
		if value, text, err = dotenvValue(text[strings.IndexByte(text, '=')+1:], values); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		values[m[1]] = value
		variables = append(variables, m[1]+"="+value)
	}
}

// isBlank reports whether r is whitespace, or an invisible character that editors and web pages add.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

// decodeText converts a text file to UTF-8 with LF line endings.
func decodeText(data []byte) (string, error) {
	for mark, order := range map[string]binary.ByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		if bytes.HasPrefix(data, []byte(mark)) && len(data)%2 == 0 {
			units := make([]uint16, len(data)/2)
			for i := range units {
				units[i] = order.Uint16(data[2*i:])
			}
			data = []byte(string(utf16.Decode(units)))
		}
	}
	if !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
		return "", errors.New("the file is not UTF-8 text; save it as UTF-8")
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data)), nil
}

// dotenvValue parses the text after the equals sign of an assignment in a .env file. It returns the value and
// the remaining lines of the file.
func dotenvValue(text string, earlier map[string]string) (value, rest string, err error) {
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
		value, err = expandValue(line, false, earlier)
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
		value, err = expandValue(value, true, earlier)
	}
	return value, rest, err
}

// escapes maps the character after a backslash in a double-quoted value to its meaning.
var escapes = map[byte]string{'n': "\n", '"': `"`, '\\': `\`, '$': "$", '`': "`", '\n': ""}

// expandValue expands references to earlier variables and, in a double-quoted value, backslash escapes.
func expandValue(text string, quoted bool, earlier map[string]string) (string, error) {
	if strings.HasPrefix(text, "$(") && strings.HasSuffix(text, ")") {
		return "", errors.New("command substitution is not supported; write the value itself, in single quotes")
	}
	var out strings.Builder
	for text != "" {
		part, length := text[:1], 1
		if m := reference.FindStringSubmatch(text); m != nil {
			if value, ok := earlier[m[1]+m[2]]; ok {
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
