package sqlitedb_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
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

// An error other than "not found" does not show that the file has left, and its WAL may have the only copy of some commits.
func TestWALStaysIfThePathCannotBeChecked(t *testing.T) {
	path := newDatabase(t)
	db := open(t, path)
	// Unlike a missing permission, a loop of links also fails for root.
	testenv.Must(t, os.Rename(path, path+".aside"))
	testenv.Must(t, os.Symlink(path, path))
	testenv.Must(t, db.RemoveStaleWAL())
	for _, suffix := range []string{"-wal", "-shm"} {
		if _, err := os.Stat(path + suffix); err != nil {
			t.Error(err)
		}
	}
}

func TestReplacedNoticesAChangeAfterAnEarlierCheck(t *testing.T) {
	replace := func(suffix string) func(*sqlitedb.DB) error {
		return func(db *sqlitedb.DB) error {
			return errors.Join(os.Remove(db.Path()+suffix), os.WriteFile(db.Path()+suffix, nil, 0o600))
		}
	}
	for name, change := range map[string]func(*sqlitedb.DB) error{
		"database": replace(""), "WAL": replace("-wal"), "wal-index": replace("-shm"), "closed": (*sqlitedb.DB).Close,
	} {
		t.Run(name, func(t *testing.T) {
			db := open(t, newDatabase(t))
			if replaced, err := db.Replaced(); replaced {
				t.Fatalf("Replaced() = true, %v before the change", err)
			}
			testenv.Must(t, change(db))
			for range 2 {
				if replaced, _ := db.Replaced(); !replaced {
					t.Error("Replaced() = false after the change")
				}
			}
		})
	}
}
