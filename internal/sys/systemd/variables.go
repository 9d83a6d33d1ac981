//go:build linux

package systemd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// Variables returns the service's variables as NAME=VALUE, by the rules of systemd.exec(5). A later entry overrides an earlier
// one. unitFile is the content of the unit's own EnvironmentFile.
//
// skipped lists the directives that are incomplete in the result, because only systemd knows the value of a specifier in them.
func (all DropIns) Variables(unitFile []string) (variables []string, skipped []Directive, _ error) {
	fromFiles := slices.Clone(unitFile)
	var unset []string
	for _, d := range all {
		var list *[]string
		words := unitWords(d.Value)
		switch d.Key {
		case "Environment":
			list = &variables
			words = slices.DeleteFunc(words, func(word string) bool { return !assignment.MatchString(word) })
		case "UnsetEnvironment":
			list = &unset
		case "EnvironmentFile":
			list, words = &fromFiles, []string{d.Value}
		default:
			continue
		}
		if d.Value == "" {
			*list = nil
			continue
		}
		words, complete := expandSpecifiers(words)
		if !complete {
			skipped = append(skipped, d)
		}
		if d.Key == "EnvironmentFile" && complete {
			var err error
			if words, err = readEnvironmentFiles(words[0]); err != nil {
				return nil, nil, fmt.Errorf("read %s: %w", d, err)
			}
		}
		*list = append(*list, words...)
	}
	return PlainEnvironment(withoutUnset(append(variables, fromFiles...), unset)), skipped, nil
}

// withoutUnset keeps each variable's last assignment, unless unset has its name or that whole assignment.
func withoutUnset(variables, unset []string) []string {
	var final Environment
	final.Set(variables...)
	return slices.DeleteFunc(final.Variables(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(unset, name) || slices.Contains(unset, variable)
	})
}

// readEnvironmentFiles returns the variables of the files that match a pattern. A leading "-" makes them optional.
func readEnvironmentFiles(pattern string) (variables []string, _ error) {
	pattern, optional := strings.CutPrefix(pattern, "-")
	if !filepath.IsAbs(pattern) {
		return nil, nil // systemd ignores the directive
	}
	paths, _ := filepath.Glob(pattern) // an invalid pattern matches nothing
	if len(paths) == 0 && !optional {
		return nil, fs.ErrNotExist
	}
	var failures error
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if !optional {
			failures = errors.Join(failures, err)
		}
		env, _ := parseEnvironment(string(text)) // systemd ignores lines with "export"
		variables = append(variables, env.Variables()...)
	}
	return variables, failures
}

// unitWords splits a directive's value at white space, and resolves quotes and C escapes. Like systemd, it ignores the rest
// after a syntax error.
func unitWords(text string) (words []string) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		word, rest, ok := cutUnitWord(text)
		if !ok {
			break
		}
		words, text = append(words, word), rest
	}
	return words
}

func cutUnitWord(text string) (word, rest string, ok bool) {
	var out []byte
	var quote byte
	for text != "" {
		switch c := text[0]; {
		case c == '\\':
			if out, text, ok = appendEscape(out, text); !ok {
				return "", "", false
			}
			continue
		case quote == 0 && (c == ' ' || c == '\t'):
			return string(out), text, true
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			quote = 0
		default:
			out = append(out, c)
		}
		text = text[1:]
	}
	return string(out), "", quote == 0
}

// appendEscape decodes the escape sequence at the start of text.
func appendEscape(out []byte, text string) (_ []byte, rest string, ok bool) {
	for sequence, c := range map[string]byte{`\s`: ' ', `\"`: '"', `\'`: '\''} {
		if rest, ok := strings.CutPrefix(text, sequence); ok {
			return append(out, c), rest, true
		}
	}
	r, multibyte, rest, err := strconv.UnquoteChar(text, 0)
	if multibyte {
		return append(out, string(r)...), rest, err == nil
	}
	return append(out, byte(r)), rest, err == nil
}

// expandSpecifiers replaces specifiers such as %S, and drops each word that has an unknown one.
func expandSpecifiers(words []string) (expanded []string, complete bool) {
	for _, word := range words {
		known := true
		word = specifier.ReplaceAllStringFunc(word, func(match string) string {
			value := specifierValue(match[1])
			known = known && value != ""
			return value
		})
		if known {
			expanded = append(expanded, word)
		}
	}
	return expanded, len(expanded) == len(words)
}

var specifier = lazyregexp.New(`%[%A-Za-z0-9]`)

// specifierValue returns what a specifier means in lsnode's system service, or "" if that is unknown.
func specifierValue(letter byte) string {
	if letter == 'H' {
		name, _ := os.Hostname()
		return name
	}
	return map[byte]string{'%': "%", 'n': Unit, 'N': "lsnode", 'p': "lsnode", 'u': "root", 'h': "/root", 't': "/run", 'E': "/etc",
		'S': "/var/lib", 'C': "/var/cache", 'L': "/var/log", 'T': "/tmp", 'V': "/var/tmp", 'd': "/run/credentials/" + Unit}[letter]
}
