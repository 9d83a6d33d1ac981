package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// reference is "${NAME}", or "$${", which stands for "${" itself. What begins
// like a reference and is none is matched as well, so that it can be refused.
var reference = regexp.MustCompile(`\$\$\{|\$\{([^}]*)\}?`)

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// expand puts the environment's values in place of ${NAME}. A variable that is
// not set is an error; one that is set to nothing stands for nothing. Other
// dollar signs stay, as shell commands have them.
func expand(text string, environ []string) (string, error) {
	var failed error
	out := reference.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$${" {
			return "${"
		}
		name, closed := strings.CutSuffix(strings.TrimPrefix(found, "${"), "}")
		value, set := lookup(environ, name)
		switch {
		case failed != nil:
		case !closed || !variableName.MatchString(name):
			failed = fmt.Errorf("read %q: want ${NAME}, the name of an environment variable; write $${ for the characters ${",
				found)
		case !set:
			failed = fmt.Errorf("${%s}: no such variable is set in the environment", name)
		}
		return value
	})
	return out, failed
}

// lookup returns a variable's value, of several the last.
func lookup(environ []string, name string) (value string, set bool) {
	for _, entry := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}
