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

// versionFlag is "lsnode version" as most other programs know it.
type versionFlag bool

// BeforeReset shows the version before anything else is looked at.
func (versionFlag) BeforeReset(a *app) error {
	if err := (versionCmd{}).Run(a); err != nil {
		return err
	}
	return errShown
}

// version is what the linker was told, or what the Go command has written into the
// program: a release's tag, or the revision it was built from.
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
