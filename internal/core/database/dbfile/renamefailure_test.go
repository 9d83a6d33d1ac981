package dbfile

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// After a success, the caller overwrites whatever remains at the path.
func TestRenameAsideFailsIfAFileStays(t *testing.T) {
	for _, suffix := range []string{"", "-wal"} {
		l := newLocation(t)
		writeFiles(t, l.Path, "", "-wal", "-shm")
		aside := l.newAsidePath()
		testenv.Must(t, os.Mkdir(aside+suffix, 0o700))
		err := l.renameAside(aside, func(string) { t.Errorf("app.db%s is reported as renamed", suffix) })
		if err == nil || !exists(l.Path+suffix) || !exists(l.Path+"-wal") || !exists(l.Path+"-shm") {
			t.Errorf("app.db%s cannot be renamed: got error %v, or a file is gone", suffix, err)
		}
	}
}
