//go:build linux

package systemd

import (
	"os"
	"testing"
)

func TestReadableByGrantsOnlyMissingAccess(t *testing.T) {
	const own, supplementary, foreign = 100, 101, 102
	service := User{uid: 100, gid: own, groups: []uint32{own, supplementary}}
	type access struct {
		uid, gid uint32
		mode     os.FileMode
	}
	for name, c := range map[string]struct {
		reader    User
		old, want access
	}{
		"public":              {service, access{0, foreign, 0o644}, access{0, foreign, 0o644}},
		"writable by all":     {service, access{0, foreign, 0o666}, access{0, foreign, 0o664}},
		"supplementary group": {service, access{0, supplementary, 0o660}, access{0, supplementary, 0o660}},
		"foreign group":       {service, access{0, foreign, 0o660}, access{0, own, 0o640}},
		"the service's file":  {service, access{100, own, 0o600}, access{0, own, 0o640}},
		"excluded group":      {service, access{0, own, 0o604}, access{0, own, 0o644}},
		"service of root":     {User{}, access{0, foreign, 0o600}, access{0, foreign, 0o600}},
	} {
		f := File{Mode: c.old.mode, Owner: User{uid: c.old.uid, gid: c.old.gid}}.ReadableBy(c.reader)
		if got := (access{f.Owner.uid, f.Owner.gid, f.Mode}); got != c.want {
			t.Errorf("%s: access = %+v, want %+v", name, got, c.want)
		}
	}
}
