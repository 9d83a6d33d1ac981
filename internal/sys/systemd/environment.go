package systemd

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// Environment is the content of a systemd EnvironmentFile. It preserves the text of comments and of
// assignments that do not change. The zero value is an empty file.
type Environment struct{ entries []entry }

// entry is an assignment or, if name is empty, a comment or a line that systemd ignores.
type entry struct {
	name, value string
	text        string // as written in the file; may span several lines
}

var (
	assignment = lazyregexp.New(`^([A-Za-z_][A-Za-z0-9_]*)[ \t]*=[ \t]*`)
	plainValue = lazyregexp.New(`^[A-Za-z0-9_@%+=:,./-]*$`)
)

// ReadEnvironment parses a file by systemd's rules. It also converts "export NAME=VALUE" lines to plain
// assignments, because systemd ignores such a line and writes it, secret included, to the journal.
func ReadEnvironment(text string) Environment {
	env, exported := parseEnvironment(text)
	for _, variable := range exported {
		// The environment file may set a variable both with and without "export". Keep the value without
		// "export". systemd ignores export lines, so the lsnode service already uses the plain value.
		if name, _, _ := strings.Cut(variable, "="); env.index(name) < 0 {
			env.Set(variable)
		}
	}
	return env
}

// parseEnvironment returns the variables of the lines with "export" separately.
func parseEnvironment(text string) (env Environment, exported []string) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		if m := assignment.FindStringSubmatch(text); m != nil {
			value, rest := systemdValue(text[len(m[0]):])
			env.put(entry{m[1], value, strings.TrimSpace(text[:len(text)-len(rest)])})
			text = rest
			continue
		}
		var line string
		line, text, _ = strings.Cut(text, "\n")
		if variables, err := ParseDotenv(line); err == nil && len(variables) > 0 && utf8.ValidString(line) {
			exported = append(exported, variables...)
		} else {
			env.entries = append(env.entries, entry{text: strings.TrimSpace(line)})
		}
	}
	return env, exported
}

// systemdValue parses the value at the start of text, as described for EnvironmentFile in systemd.exec(5).
func systemdValue(text string) (value, rest string) {
	var out []byte
	var quote byte
	// bare is set once the value contains unquoted text. From then on, quotes are ordinary characters.
	bare := false
	keep := 0 // length of out without trailing unquoted whitespace
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case quote == 0 && c == '\n':
			return string(out[:keep]), text[i:]
		case quote == 0 && (c == ' ' || c == '\t' || c == '\r'):
			if bare {
				out = append(out, c)
			}
			continue
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && !bare && (c == '"' || c == '\''):
			quote = c
		case c == '\\' && quote != '\'' && i+1 < len(text):
			i++
			if quote == '"' && !strings.ContainsRune("\"\\`$\n", rune(text[i])) {
				out = append(out, c)
			}
			if text[i] != '\n' {
				out = append(out, text[i])
			}
		default:
			out, bare = append(out, c), bare || quote == 0
		}
		keep = len(out)
	}
	return string(out[:keep]), ""
}

func (e *Environment) index(name string) int {
	return slices.IndexFunc(e.entries, func(one entry) bool { return one.name == name })
}

func (e *Environment) put(one entry) {
	if i := e.index(one.name); i >= 0 {
		e.entries[i] = one
	} else {
		e.entries = append(e.entries, one)
	}
}

// Set adds or replaces variables, each given as NAME=VALUE without quoting.
func (e *Environment) Set(variables ...string) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if i := e.index(name); i >= 0 && e.entries[i].value == value {
			continue
		}
		if !plainValue.MatchString(value) {
			variable = name + `="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", "$", `\$`).Replace(value) + `"`
		}
		e.put(entry{name, value, variable})
	}
}

// Variables returns the variables as NAME=VALUE without quoting, like [os.Environ].
func (e *Environment) Variables() (all []string) {
	for _, one := range e.entries {
		if one.name != "" {
			all = append(all, one.name+"="+one.value)
		}
	}
	return all
}

// Text returns the content of the file.
func (e *Environment) Text() string {
	var text strings.Builder
	for _, one := range e.entries {
		text.WriteString(one.text + "\n")
	}
	return text.String()
}

var secretName = lazyregexp.New(`(?i)KEY|SECRET|TOKEN|PASS|CREDENTIAL|CONNECTION_STRING|DSN`)

// minSecret is the length of the shortest value that Redact hides. Shorter values, such as "true", also
// occur in ordinary text.
const minSecret = 6

// Redact replaces secrets in text with "[redacted]". The secrets come from the variables, which are given as
// NAME=VALUE. A value is secret if its variable's name suggests so, or if it is a URL with credentials. Values
// shorter than minSecret are not replaced.
func Redact(text string, variables []string) string {
	var secrets []string
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if secretName.MatchString(name) || strings.Contains(value, "://") && strings.Contains(value, "@") {
			secrets = append(secrets, strings.Split(value, "\n")...)
		}
	}
	// Hide longer secrets first, because one secret may contain another.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if len(secret) >= minSecret {
			text = strings.ReplaceAll(text, secret, "[redacted]")
		}
	}
	return text
}
