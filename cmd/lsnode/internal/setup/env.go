//go:build linux && cgo

package setup

import (
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// runtimeVariable matches the variables that systemd's command line, the Go runtime or its libraries read.
var runtimeVariable = lazyregexp.New(`^(COMMAND|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|(?i:https?_proxy|no_proxy)|` +
	`SSL_CERT_(FILE|DIR)|SSH_AUTH_SOCK|(SQLITE_)?TMPDIR|TZ|HOME|USER|PATH|LD_.*)$`)

// nodeReads reports whether the node itself may depend on an environment variable. keys are the settings in use,
// and text is the configuration.
func (h host) nodeReads(name string, keys []string, text string) bool {
	return runtimeVariable.MatchString(name) ||
		storeurl.ReadsVariable(name) && slices.Contains(keys, "archive") ||
		strings.Contains(text, "${"+name+"}") ||
		slices.ContainsFunc(h.cli.Flags, func(flag string) bool { return h.cli.EnvName(flag) == name }) ||
		slices.ContainsFunc(keys, func(key string) bool { return traits.Has(key, traits.Hook) })
}

// onlyApplicationVariables reports whether restarting the application is enough to apply the view's variables together
// with the given flags.
func (v view) onlyApplicationVariables(in inputs, given flags) bool {
	installed := v.installed.settings
	// The service's environment lacks the "export" lines of a file that setup has not rewritten yet.
	if !in.hasRuntimeDir || !v.settings.storedCommands().HasApplication() || installed.environment != v.installed.environmentFile {
		return false
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(v.settings.file)), maps.Keys(installed.overrides))
	text := v.settings.text
	for _, one := range given {
		keys, text = append(keys, one.Key), text+"\n"+strings.Join(one.Values, "\n")
	}
	if in.inheritsArchive && v.settings.storedValue("nonvoter") != "true" {
		keys = append(keys, "archive")
	}
	return !v.changesVariable(func(name string) bool { return v.nodeReads(name, keys, text) })
}

// changesVariable reports whether the view adds or changes a variable whose name matches.
func (v view) changesVariable(matches func(name string) bool) bool {
	return slices.ContainsFunc(v.settings.variables, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains(v.installed.settings.variables, variable) && matches(name)
	})
}
