//go:build linux && cgo

package setup

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/node/internal/settings"
	"github.com/lsnode/lsnode/node/internal/stores"
	"github.com/lsnode/lsnode/node/internal/traits"
)

// runtimeVariable matches the variables that systemd's command line, the Go runtime or its libraries read.
var runtimeVariable = regexp.MustCompile(`^(COMMAND|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|(?i:https?_proxy|no_proxy)|` +
	`SSL_CERT_(FILE|DIR)|SSH_AUTH_SOCK|(SQLITE_)?TMPDIR|TZ|HOME|USER|PATH|LD_.*)$`)

// nodeReads reports whether the node itself may depend on an environment variable. keys are the settings in use,
// and text is the configuration.
func (s *Service) nodeReads(name string, keys []string, text string) bool {
	return runtimeVariable.MatchString(name) ||
		stores.ReadsVariable(name) && slices.Contains(keys, "archive") ||
		strings.Contains(text, "${"+name+"}") ||
		slices.ContainsFunc(s.cli.Flags, func(flag string) bool { return s.cli.EnvName(flag) == name }) ||
		slices.ContainsFunc(keys, func(key string) bool { return traits.Has(key, traits.Hook) })
}

// onlyApplicationVariables reports whether restarting the application is enough to apply s.environment together
// with the given settings.
func (s *Service) onlyApplicationVariables(given []systemd.Setting) bool {
	installed := systemd.ReadEnvironment(s.installedEnv)
	// The service's environment lacks the "export" lines of a file that setup has not rewritten yet.
	if _, err := os.Stat(s.path(RuntimeDir)); err != nil || !s.commands().HasApplication() || installed.Text() != s.installedEnv {
		return false
	}
	var keys []string
	text := s.text
	for key := range s.values {
		keys = append(keys, key)
	}
	for _, one := range given {
		keys, text = append(keys, one.Key), text+"\n"+strings.Join(one.Values, "\n")
	}
	if archive, _ := settings.StoredArchive(s.dataDir()); len(archive.URLs) > 0 && s.value("nonvoter") != "true" {
		keys = append(keys, "archive")
	}
	before := map[string]string{}
	for _, variable := range installed.Variables() {
		name, value, _ := strings.Cut(variable, "=")
		before[name] = value
	}
	for _, flag := range s.cli.Flags { // The environment can hold settings too.
		if before[s.cli.EnvName(flag)] != "" {
			keys = append(keys, flag)
		}
	}
	return !s.changesVariable(func(name string) bool { return s.nodeReads(name, keys, text) })
}

// changesVariable reports whether s.environment adds or changes a variable whose name matches.
func (s *Service) changesVariable(matches func(name string) bool) bool {
	installed := systemd.ReadEnvironment(s.installedEnv)
	return slices.ContainsFunc(s.environment.Variables(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains(installed.Variables(), variable) && matches(name)
	})
}
