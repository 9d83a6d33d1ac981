package guard

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func TestResealKeepsCommitsWithoutChecksums(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, path)
	app := dbtest.NewApplication(t, path)
	for row := 1; row <= 3; row++ {
		app.Insert(row)
	}
	app.Kill()
	dbtest.Unseal(t, path, 2)
	marker := filepath.Join(t.TempDir(), UnsealedFile)
	testenv.Must(t, os.WriteFile(marker, nil, 0o600))
	testenv.Must(t, reseal(path, marker))
	if _, err := os.Stat(marker); err == nil {
		t.Error("the marker remains after the repair")
	}
	dbtest.WantRows(t, path, "1 2 3")
}

func TestResealLeavesAWALThatIsInUse(t *testing.T) {
	testenv.Extended(t, "waits for a lock")
	t.Parallel()
	path := newDatabase(t)
	app := dbtest.NewApplication(t, path)
	app.Insert(1, 2, 3)
	dbtest.Unseal(t, path, 2)
	g := &guard{dataDir: t.TempDir(), log: slog.New(slog.DiscardHandler), runID: "an earlier process"}
	marker := filepath.Join(g.dataDir, "state", "app", UnsealedFile)
	testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(marker), 0o700), os.WriteFile(marker, nil, 0o600)))
	want := func(when string, resealed bool) {
		g.resealAll([]Database{{Name: "app", Path: path}})
		if _, err := os.Stat(marker); (err != nil) != resealed {
			t.Fatalf("%s: resealed: %t", when, !resealed)
		}
	}
	want("after the node's restart", false)
	g.runID = g.currentRunID()
	app.Run("BEGIN IMMEDIATE;")
	want("during a transaction", false)
	app.Kill()
	want("after the application's death", true)
}

func TestGuardResealsWhenASoleVoterDies(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "sole")
	dbtest.CreateTable(t, s.path)
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1, 2, 3)
	app.Kill()
	dbtest.Unseal(t, s.path, 2)
	s.signal(syscall.SIGKILL)
	testenv.Eventually(t, "the guard exits", func() bool { return len(s.guards()) == 0 })
	dbtest.WantRows(t, s.path, "1 2 3")
}

// New checksums would turn the frames of another WAL into valid commits.
func TestResealLeavesAWALThatDiffersFromItsIndex(t *testing.T) {
	path := newDatabase(t)
	app := dbtest.NewApplication(t, path)
	app.Insert(1, 2, 3)
	app.Kill()
	dbtest.Unseal(t, path, 2)
	wal, err := os.ReadFile(path + "-wal")
	testenv.Must(t, err)
	wal[sqlitefile.FrameOffset(1, 4096)+8]++ // the salt
	marker := filepath.Join(t.TempDir(), UnsealedFile)
	testenv.Must(t, errors.Join(os.WriteFile(path+"-wal", wal, 0o600), os.WriteFile(marker, nil, 0o600)))
	if err := reseal(path, marker); !errors.Is(err, sqlitefile.ErrWALDiffers) {
		t.Errorf("got %v", err)
	}
	if now, err := os.ReadFile(path + "-wal"); err != nil || !bytes.Equal(now, wal) {
		t.Errorf("the WAL has changed (%v)", err)
	}
	_, err = os.Stat(marker)
	testenv.Must(t, err)
}
