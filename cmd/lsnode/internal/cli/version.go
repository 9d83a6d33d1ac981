package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"
)

type versionCmd struct{ jsonFlag }

// Run implements "lsnode version".
func (c versionCmd) Run(a *app) error {
	sqlite := sqliteVersion()
	all := map[string]string{"version": a.version(), "sqlite": sqlite, "go": runtime.Version(), "os": runtime.GOOS,
		"arch": runtime.GOARCH}
	return c.showLine(a, all,
		fmt.Sprintf("lsnode %s\nSQLite %s, %s, %s/%s", a.version(), sqlite, runtime.Version(), runtime.GOOS, runtime.GOARCH))
}

// versionFlag implements --version, the conventional equivalent of "lsnode version".
type versionFlag bool

// BeforeReset is a kong hook that prints the version before other flags and arguments are validated.
func (versionFlag) BeforeReset(a *app) error {
	if err := (versionCmd{}).Run(a); err != nil {
		return err
	}
	return errShown
}

// version returns the release version that the linker set. If there is none, it falls back to the module
// version, then to "devel-" plus the VCS revision, then to "devel".
func (a *app) version() string {
	if a.program.Release != "" {
		return a.program.Release
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= 12 {
			return "devel-" + s.Value[:12]
		}
	}
	return "devel"
}
