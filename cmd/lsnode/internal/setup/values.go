//go:build linux && cgo

package setup

import (
	"net"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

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
func (c CLI) withoutSettings(variables, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(variables), func(variable string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(variable, c.EnvName(key)+"=") })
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

// asFlags formats a flag for each value, each with a leading space.
func asFlags(key string, values ...string) (text string) {
	for _, value := range values {
		text += " --" + key + " " + shellword.Quote(value)
	}
	return text
}
