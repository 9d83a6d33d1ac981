package sqlitedb_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestWALIsStaleOnlyIfItsOwnFileHasLeft(t *testing.T) {
	for name, c := range map[string]struct{ relink, remove, replace bool }{
		"link removed":                   {},
		"link to another database":       {relink: true},
		"link and file removed":          {remove: true},
		"file removed, link leads away":  {relink: true, remove: true},
		"file replaced, link is missing": {replace: true},
	} {
		t.Run(name, func(t *testing.T) {
			path, other, link := newDatabase(t), newDatabase(t), filepath.Join(t.TempDir(), "link.db")
			testenv.Must(t, os.Symlink(path, link))
			db := open(t, link)
			testenv.Must(t, os.Remove(link))
			if c.relink {
				testenv.Must(t, os.Symlink(other, link))
			}
			if c.remove {
				testenv.Must(t, os.Remove(path))
			}
			if c.replace {
				testenv.Must(t, os.Rename(other, path))
			}
			testenv.Must(t, db.RemoveStaleWAL())
			for _, suffix := range []string{"-wal", "-shm"} {
				_, err := os.Stat(path + suffix)
				if got, want := err == nil, !c.remove && !c.replace; got != want {
					t.Errorf("%s exists = %t, want %t", suffix, got, want)
				}
			}
			if got := db.Mixed(); got != c.replace {
				t.Errorf("Mixed() = %t, want %t", got, c.replace)
			}
		})
	}
}
