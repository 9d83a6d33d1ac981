//go:build linux

package systemd

import (
	"slices"
	"testing"
)

func TestSandboxHidesHomeAndTemporaryFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		needs      Needs
		file, want string
	}{
		"configuration":    {Needs{}, "/etc/lsnode/key", ""},
		"home":             {Needs{}, "/root/key", "ProtectHome"},
		"similar name":     {Needs{}, "/rootkey", ""},
		"program":          {Needs{Program: true}, "/home/app/key", ""},
		"database in home": {Needs{Writes: []string{"/home/app"}}, "/root/key", ""},
		"overruled":        {Needs{DropIns: serviceDropIn("override.conf", "ProtectHome=no")}, "/root/key", "ProtectHome"},
		"later drop-in":    {Needs{DropIns: serviceDropIn("zz.conf", "ProtectHome=read-only")}, "/root/key", ""},
		"bind mount":       {Needs{DropIns: serviceDropIn("override.conf", "BindReadOnlyPaths=/tmp/key")}, "/tmp/key", ""},
		"temporary":        {Needs{Program: true}, "/var/tmp/key", "PrivateTmp"},
		"shared temporary": {Needs{DropIns: serviceDropIn("override.conf", "PrivateTmp=false")}, "/tmp/key", ""},
		"plain":            {Needs{Choice: SandboxLifted}, "/tmp/key", ""},
		"plain, but home":  {Needs{Choice: SandboxLifted, DropIns: serviceDropIn("override.conf", "ProtectHome=true")}, "/home/key", "ProtectHome"},
	} {
		if got := c.needs.Hides(c.file); got != c.want {
			t.Errorf("%s: Hides(%s) = %q, want %q", name, c.file, got, c.want)
		}
	}
}

func TestReaderHasTheSupplementaryGroups(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]struct{ inRoot, known bool }{
		"":                         {false, true},
		"SupplementaryGroups=root": {true, true},
		"SupplementaryGroups=root\nSupplementaryGroups=": {false, true},
		"SupplementaryGroups=%p":                         {false, false},
		"AmbientCapabilities=CAP_DAC_READ_SEARCH":        {false, false},
	} {
		reader, known := serviceDropIn("override.conf", text).Reader(FutureUser("app"))
		if inRoot := slices.Contains(reader.groups, 0); inRoot != want.inRoot || known != want.known {
			t.Errorf("%q: in group root: %t, known: %t, want %+v", text, inRoot, known, want)
		}
	}
}
