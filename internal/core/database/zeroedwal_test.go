package database

import (
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// After a failed write, the kernel can replace part of the WAL with zeros while the wal-index still lists those frames. A
// former primary can then no longer count its unlogged commits. It must still keep a copy, and repair its file.
func TestDeposedPrimaryWithZeroedFramesIsRepaired(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	logged, err := os.Stat(s.path + "-wal")
	testenv.Must(t, err)
	app.Run("INSERT INTO t VALUES(randomblob(50000));")
	app.Insert(4)
	wal, err := os.OpenFile(s.path+"-wal", os.O_WRONLY, 0)
	testenv.Must(t, err)
	_, err = wal.WriteAt(make([]byte, 16<<10), logged.Size()+20<<10)
	testenv.Must(t, err)
	testenv.Must(t, wal.Close())

	s.open()
	if _, err := s.settle(timelineOf(s.at(4)), true); !errors.Is(err, sqlitefile.ErrWALDiffers) {
		t.Fatalf("as a candidate: %v, want that the WAL is damaged", err)
	}
	repair, err := s.settle(timelineOf(s.at(4)), false)
	testenv.Must(t, err)
	if !repair {
		t.Error("the damaged file needs no repair")
	}
	entry, copied := s.quarantineEntry()
	if entry.Commits() == 0 || entry.Exact {
		t.Errorf("kept %+v, want an estimate", entry)
	}
	if got := dbtest.TrySQLite(copied, "SELECT a FROM t ORDER BY rowid DESC LIMIT 1"); got != "4" {
		t.Errorf("the copy lacks the last commit: %q", got)
	}
}
