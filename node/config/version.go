package config

import "runtime/debug"

// moduleVersion returns the version of this module in the running binary, or "devel" if the build has no
// module version or replaces the module.
func moduleVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == "github.com/lsnode/lsnode" && m.Replace == nil && m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	return "devel"
}
