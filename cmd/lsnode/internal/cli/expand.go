package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// reference matches "${NAME}" and "$${", the escape for a literal "${". It also matches malformed
// references, so that expand can reject them.
var reference = lazyregexp.New(`\$\$\{|\$\{([^}]*)\}?`)

var variableName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)

// expand replaces each ${NAME} in text with the value of that environment variable, and each "$${" with a
// literal "${". A malformed reference is an error. So is an unset variable, except that HOSTNAME defaults to
// the host's name. Other dollar signs are left alone, because values may be shell commands.
func expand(text string, environ []string) (string, error) {
	var failed error
	out := reference.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$${" {
			return "${"
		}
		name, closed := strings.CutSuffix(strings.TrimPrefix(found, "${"), "}")
		value, set := lookupEnv(environ, name)
		if !set && name == "HOSTNAME" { // shells define this variable without exporting it
			host, err := os.Hostname()
			value, set = host, err == nil
		}
		switch {
		case failed != nil:
		case !closed || !variableName.MatchString(name):
			failed = fmt.Errorf("invalid variable reference %q; use ${NAME} for an environment variable, or $${ for a literal ${",
				found)
		case !set:
			failed = fmt.Errorf("${%s}: environment variable is not set", name)
		}
		return value
	})
	return out, failed
}

// lookupEnv returns the value of a variable in environ. If the variable occurs more than once, the last
// entry wins.
func lookupEnv(environ []string, name string) (value string, set bool) {
	for _, entry := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}
