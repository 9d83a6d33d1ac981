package database

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// restartAt opens a stopped node with another path for its database, which is still at former.
func (s *testNode) restartAt(path, former string) {
	s.path = path
	s.open()
	s.d.Move.NoteFormer(dbfile.FormerFile{Path: former})
}

// The former file lacks rows 1 to 3, as if a power failure had erased its WAL.
func TestMoveAddsTheLoggedCommitsThatTheFormerFileLacks(t *testing.T) {
	t.Parallel()
	s, app, stop := soleWithWAL(t)
	app.Run("CREATE TABLE grown(a);")
	last := s.reach(5)
	stop()
	s.close()
	s.spoil(`rm $1-wal $1-shm`)
	s.restartAt(filepath.Join(t.TempDir(), "new.db"), s.path)
	s.lead(2)
	dbtest.WantRows(t, s.path, "1 2 3")
	if now := s.d.TXLog.Last("app"); now.TXID != last.TXID || now.Checksum != last.Checksum {
		t.Errorf("the log went from %s to %s", last, now)
	}
}

func TestMoveIsRepeatedAfterACrash(t *testing.T) {
	t.Parallel()
	s, _, stop := soleWithWAL(t)
	stop()
	s.close()
	former, path := s.path, filepath.Join(t.TempDir(), "new.db")
	s.spoil(`cp $1 $1.saved; cp $1-wal $1.saved-wal`)
	s.restartAt(path, former)
	testenv.Must(t, s.d.CompleteMove(t.Context()))
	// Return to the moment before the former file was removed.
	testenv.Must(t, s.d.Move.Begin())
	testenv.Must(t, os.Rename(former+".saved", former))
	testenv.Must(t, os.Rename(former+".saved-wal", former+"-wal"))
	s.close()
	s.restartAt(path, former)
	dbtest.WantOutput(t, s.d.Move.From(), former)
	s.lead(2)
	dbtest.WantRows(t, path, "1 2 3")
	dbtest.WantOutput(t, s.d.Move.From()+s.status().Warning, "")
}

// An older version left the former file in the data directory when it continued at the new path.
func TestOutdatedFormerFileIsNotMoved(t *testing.T) {
	t.Parallel()
	s, _, stop := soleWithWAL(t)
	stop()
	s.close()
	former := filepath.Join(t.TempDir(), "former.db")
	dbtest.CreateTable(t, former)
	s.restartAt(s.path, former)
	dbtest.WantOutput(t, s.d.Move.From(), "")
}

func TestMoveFencesTheFormerFile(t *testing.T) {
	t.Parallel()
	s, app, stop := soleWithWAL(t)
	stop()
	s.close()
	s.restartAt(filepath.Join(t.TempDir(), "new.db"), s.path)
	testenv.Must(t, s.d.CompleteMove(t.Context()))
	if output := app.Run("INSERT INTO t VALUES(4);"); !strings.Contains(output, "readonly") {
		t.Errorf("a write to the removed file gives %q, want a read-only error", output)
	}
}
