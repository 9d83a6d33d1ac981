package fileaccess

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestModelFollowsTheReplacedFileOrElseTheDirectory(t *testing.T) {
	dir := t.TempDir()
	old, absent := filepath.Join(dir, "old"), filepath.Join(dir, "absent")
	if err := errors.Join(os.WriteFile(old, nil, 0o600), os.Chmod(old, 0o660)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path, owner  string
		chosen, want fs.FileMode
	}{{old, old, 0, 0o660}, {old, old, 0o600, 0o600}, {absent, dir, 0, 0o640}, {absent, dir, 0o600, 0o600}} {
		var owner syscall.Stat_t
		m, err := Model(c.path, c.chosen, 0o640)
		if err := errors.Join(err, syscall.Stat(c.owner, &owner)); err != nil {
			t.Fatal(err)
		}
		got, given := m.Sys().(*syscall.Stat_t)
		if m.Mode() != c.want || given != (c.path == old || CanGiveAway()) || given && got.Ino != owner.Ino {
			t.Errorf("%+v: mode %o, owner from %+v", c, m.Mode(), got)
		}
	}
	for _, invalid := range []string{old + "/db", absent + "/db"} {
		if _, err := Model(invalid, 0, 0o640); err == nil {
			t.Errorf("%s has a model", invalid)
		}
	}
}
