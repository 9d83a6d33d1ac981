//go:build linux && cgo

package setup

import (
	"net"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/shellword"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/node/internal/traits"
)

// effective returns the values of a setting as the node sees them: a variable overrides the configuration file.
func (s *Service) effective(key string) []string {
	if value := lastValue(s.environment.Variables(), s.cli.EnvName(key)); value != "" {
		return s.cli.ParseVariable(key, value)
	}
	return slices.Clone(s.values[key])
}

// effectiveValue is [Service.effective] for a setting with one value.
func (s *Service) effectiveValue(key string) string { return strings.Join(s.effective(key), ",") }

// requested returns the values that a setting has once the request is applied. A variable overrides a flag, because setup
// stores the flag in the configuration file.
func (s *Service) requested(r Request, key string) []string {
	if r.sets(key) && lastValue(s.environment.Variables(), s.cli.EnvName(key)) == "" {
		return r.values(key)
	}
	return s.effective(key)
}

// sets reports whether the request has a flag for the setting.
func (r Request) sets(key string) bool {
	return slices.ContainsFunc(r.Settings, func(one systemd.Setting) bool { return one.Key == key })
}

// values returns the nonempty values of the request's flag for a setting.
func (r Request) values(key string) (all []string) {
	for _, one := range r.Settings {
		if one.Key == key {
			all = append(all, one.Values...)
		}
	}
	return slices.DeleteFunc(all, func(value string) bool { return value == "" })
}

// isTrue reports whether the values enable a boolean setting.
func isTrue(values []string) bool {
	return len(values) == 1 && slices.Contains([]string{"true", "1", "yes"}, strings.ToLower(values[0]))
}

// destinations returns the values of --archive that are URLs.
func destinations(values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(url string) bool { return url == "" || url == "off" })
}

// lastValue returns the value of a variable in a list of NAME=VALUE entries, or "" if it is not set.
func lastValue(variables []string, name string) string {
	for _, variable := range slices.Backward(variables) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// withoutSettings returns the variables except those that set one of the keys.
func (s *Service) withoutSettings(variables, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(variables), func(variable string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(variable, s.cli.EnvName(key)+"=") })
	})
}

// removals returns the edits that remove keys from a configuration file.
func removals(keys []string) (edits []systemd.Setting) {
	for _, key := range keys {
		edits = append(edits, systemd.Setting{Key: key, Remove: true})
	}
	return edits
}

// isHostSpecific reports whether only one host can listen on an address.
func isHostSpecific(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return host != "" && host != "localhost" && !ip.IsUnspecified() && !ip.IsLoopback()
}

// identityKeys returns the settings that identify this host and locate its data.
func (s *Service) identityKeys() []string {
	keys := traits.With(traits.Identity)
	for _, key := range traits.With(traits.Address) {
		if !traits.Has(key, traits.Identity) && isHostSpecific(s.effectiveValue(key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// asFlags formats a flag for each value, each with a leading space.
func asFlags(key string, values ...string) (text string) {
	for _, value := range values {
		text += " --" + key + " " + shellword.Quote(value)
	}
	return text
}
