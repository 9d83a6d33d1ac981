package database

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSuspendLogsAndFencesUntilResumed(t *testing.T) {
	t.Parallel()
	s, _, app, _ := followed(t)
	app.Insert(4)
	resume := s.d.Suspend(t.Context())
	snapshot, err := s.d.Snapshot(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, snapshot.Close())
	if out := dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(9)"); !strings.Contains(out, "readonly") || snapshot.Position.TXID != 5 {
		t.Errorf("suspended at %s, and a write gives %q", snapshot.Position, out)
	}
	resume()
	s.until("capture", s.d.Capture.Running)
	app.Insert(5)
	s.reach(6)
}

func TestDeleteLocksOutOpenConnections(t *testing.T) {
	t.Parallel()
	_, s, _, _ := followed(t)
	pooled := dbtest.NewApplication(t, s.path)
	dbtest.WantOutput(t, pooled.Run("SELECT sum(a) FROM t;"), "6")
	s.restart()
	_, err := s.d.Delete(t.Context())
	testenv.Must(t, err)
	dbtest.CreateTable(t, s.path)
	next := dbtest.NewApplication(t, s.path)
	next.Insert(7)
	if out := pooled.Run("SELECT sum(a) FROM t;"); !strings.Contains(out, "unable to open") {
		t.Errorf("the old connection reads %q", out)
	}
	dbtest.WantRows(t, s.path, "7")
}

func TestDeleteRecognizesReplicaOnAnotherDisk(t *testing.T) {
	t.Parallel()
	_, s, _, _ := followed(t)
	s.close()
	s.moveDisk()
	kept, err := s.d.Delete(t.Context())
	if _, statErr := os.Stat(s.path); kept || err != nil || statErr == nil {
		t.Errorf("kept %t, %v; stat: %v", kept, err, statErr)
	}
}

// observedContext calls a function whenever its user checks for cancellation.
type observedContext struct {
	context.Context
	onCheck func()
}

func (c observedContext) Err() error {
	c.onCheck()
	return c.Context.Err()
}

func TestDeleteLeavesAFileThatArrivesDuringTheExamination(t *testing.T) {
	t.Parallel()
	_, s, _, _ := followed(t)
	s.restart()
	// The first check for cancellation follows the comparison with the state record.
	replace := sync.OnceFunc(func() {
		dbtest.Run(t, "cp", s.path, s.path+".new")
		testenv.Must(t, os.Rename(s.path+".new", s.path))
	})
	if _, err := s.d.Delete(observedContext{t.Context(), replace}); !errors.Is(err, dbfile.ErrNotExamined) {
		t.Errorf("Delete() = %v, want %v", err, dbfile.ErrNotExamined)
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}
