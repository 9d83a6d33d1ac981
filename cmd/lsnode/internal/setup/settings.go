//go:build linux && cgo

package setup

import (
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
)

// settings holds the three sources of a node's settings. A variable overrides a flag, because setup stores the flag in the
// configuration file, and the flag overrides that file's present value. A settings value never changes.
type settings struct {
	environment string              // the text of the environment file
	variables   []string            // its variables, as NAME=VALUE
	overrides   map[string][]string // the settings among them

	flags flags

	text string              // the text of the configuration file, without the flags
	file map[string][]string // its settings, with references to the variables expanded
}

// parseSettings returns the settings of a configuration file and an environment file, to which it first adds variables.
func (c CLI) parseSettings(text, environmentFile string, variables ...string) (s settings, err error) {
	environment := systemd.ReadEnvironment(environmentFile)
	environment.Set(variables...)
	s = settings{text: text, environment: environment.Text(), variables: environment.Variables(), overrides: map[string][]string{}}
	for _, key := range traits.All() {
		if value := lastValue(s.variables, c.EnvName(key)); value != "" {
			s.overrides[key] = c.ParseVariable(key, value)
		}
	}
	s.file, err = c.Parse(text, s.variables)
	return s, err
}

// withFlags returns s with other flags.
func (s settings) withFlags(f flags) settings {
	s.flags = slices.Clone(f)
	return s
}

// get returns the values of a setting as the node sees them once the flags are stored.
func (s settings) get(key string) []string {
	if values, ok := s.overrides[key]; ok {
		return slices.Clone(values)
	}
	if s.flags.has(key) {
		return s.flags.values(key)
	}
	return s.stored(key)
}

// value is [settings.get] for a setting with one value. It returns "" if the setting is not set.
func (s settings) value(key string) string { return strings.Join(s.get(key), ",") }

// enabled reports whether a boolean setting is true.
func (s settings) enabled(key string) bool { return isTrue(s.get(key)) }

// hasProgram reports whether the node runs an application or a job worker.
func (s settings) hasProgram() bool {
	return slices.ContainsFunc(traits.With(traits.Program), func(key string) bool { return s.value(key) != "" })
}

// mayHoldSecret reports whether the configuration file can contain a password, before or after the flags are stored. The
// present text counts, because a deploy keeps a copy of it.
func (s settings) mayHoldSecret() bool {
	return slices.ContainsFunc(traits.With(traits.MayHoldSecret), func(key string) bool {
		return s.storedValue(key) != "" || len(s.flags.values(key)) > 0
	})
}

// stored returns the values in the configuration file, which a change starts from.
func (s settings) stored(key string) []string { return slices.Clone(s.file[key]) }

// storedValue is [settings.stored] for a setting with one value.
func (s settings) storedValue(key string) string { return strings.Join(s.file[key], ",") }

// storedCommands returns a configuration that has only the commands of the configuration file.
func (s settings) storedCommands() node.Config {
	return node.Config{Exec: s.storedValue("exec"), ExecPrimary: s.storedValue("exec-primary")}
}

// identityKeys returns the settings that identify this host and locate its data.
func (s settings) identityKeys() []string {
	keys := traits.With(traits.Identity)
	for _, key := range traits.With(traits.Address) {
		if !traits.Has(key, traits.Identity) && isHostSpecific(s.value(key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// flags is a list of changes to the configuration file.
type flags []systemd.Setting

// has reports whether there is a flag for the setting.
func (f flags) has(key string) bool {
	return slices.ContainsFunc(f, func(one systemd.Setting) bool { return one.Key == key })
}

// values returns the nonempty values of the flag for a setting.
func (f flags) values(key string) (all []string) {
	for _, one := range f {
		if one.Key == key {
			all = append(all, one.Values...)
		}
	}
	return slices.DeleteFunc(all, func(value string) bool { return value == "" })
}

// withMore returns f with further values for a repeatable flag.
func (f flags) withMore(key string, values []string) flags {
	if len(values) == 0 {
		return f
	}
	others := slices.DeleteFunc(slices.Clone(f), func(one systemd.Setting) bool { return one.Key == key })
	return append(others, listSetting(key, append(f.values(key), values...)))
}

// joins reports whether the flags name peers.
func (f flags) joins() bool { return len(f.values("peers")) > 0 }
