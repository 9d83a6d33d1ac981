//go:build linux

package systemd

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// WorkingDirectory returns the directory against which the service resolves relative paths. It is unknown if a drop-in
// uses "~" or a specifier.
func (all DropIns) WorkingDirectory() (dir string, known bool) {
	d, _ := all.Custom("WorkingDirectory")
	dir = cmp.Or(strings.TrimPrefix(d.Value, "-"), "/")
	return dir, filepath.IsAbs(dir) && !strings.Contains(dir, "%")
}

// Reader returns u with the supplementary groups of the drop-ins. Its read access equals the service's only if known is
// true: a group may be unknown here, and a capability may bypass file permissions.
func (all DropIns) Reader(u User) (_ User, known bool) {
	var names []string
	for _, d := range all {
		switch {
		case d.Key == "AmbientCapabilities" && strings.Contains(strings.ToUpper(d.Value), "CAP_DAC_"):
			return u, false
		case d.Key == "SupplementaryGroups" && d.Value == "":
			names = nil
		case d.Key == "SupplementaryGroups":
			names = append(names, strings.Fields(d.Value)...)
		}
	}
	for _, name := range names {
		member, err := u.withGroup(name)
		if err != nil {
			return u, false
		}
		u.groups = append(slices.Clip(u.groups), member.gid)
	}
	return u, true
}

// Hides returns the key of the directive that hides a file from a service with these needs, or "" if there is none. It
// assumes that the operator's bind mounts make every file visible.
func (n Needs) Hides(file string) (key string) {
	for _, bind := range []string{"BindPaths", "BindReadOnlyPaths"} {
		if d, _ := n.DropIns.Custom(bind); d.Value != "" {
			return ""
		}
	}
	privateTmp := n.Choice != SandboxLifted
	if d, set := n.DropIns.Custom("PrivateTmp"); set {
		privateTmp = normalBoolean(d.Value) != "no"
	}
	for _, path := range []string{filepath.Clean(file), resolve(file)} {
		switch {
		case privateTmp && isUnder(path, "/tmp/", "/var/tmp/"):
			return "PrivateTmp"
		case n.hidesHome() && isUnder(path, "/home/", "/root/", "/run/user/"):
			return "ProtectHome"
		}
	}
	return ""
}

// hidesHome reports whether the last ProtectHome, in the result of [Sandbox] or in another drop-in, hides home directories.
func (n Needs) hidesHome() bool {
	custom, _ := n.DropIns.Custom("ProtectHome")
	value := custom.Value
	if own, set := parseDropIn(SandboxFile, Sandbox(n)).valueAfter("", "ProtectHome"); set && custom.File < SandboxFile {
		value = own
	}
	return normalBoolean(value) == "yes" || value == "tmpfs"
}
