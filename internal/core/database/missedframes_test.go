package database

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const cutWAL = `truncate -s 4152 $1-wal` // leaves the header and one frame

// Each script commits row 3 and leaves a wal-index with uncaptured frames that the open WAL lacks.
var missedFrames = map[string]string{
	"database recreated": `rm $1; sqlite3 $1 'PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(3)'`,
	"WAL removed":        `rm $1-wal; sqlite3 $1 'INSERT INTO t VALUES(3); PRAGMA wal_checkpoint'`,
	"WAL emptied":        `sqlite3 $1 'INSERT INTO t VALUES(3); PRAGMA wal_checkpoint'; : >$1-wal`,
	// Frame 2 is checkpointed. Frame 4 is the only image of the new table's page.
	"frames zeroed around the checkpoint": `sqlite3 $1 'CREATE TABLE u(a); INSERT INTO t VALUES(3)'
		for n in 2 4; do dd if=/dev/zero of=$1-wal bs=8 seek=$((4+(n-1)*515)) count=515 conv=notrunc status=none; done`,
}

// missFrames starts a primary that logs row 1. A late lease then holds up its capture while row 2 is committed and the
// script runs. The script finds the initial main file at $1.first.
func missFrames(t *testing.T, sole bool, script string) (s *testNode, ended func() error) {
	s = newTestNode(t)
	dbtest.CreateTable(t, s.path)
	var late, waiting atomic.Bool
	cancel, ended := s.begin(&Session{
		Epoch: 1, Sole: func() bool { return sole },
		Valid:    func() bool { waiting.Store(late.Load()); return !waiting.Load() },
		HandOver: func(context.Context) error { return errors.New("no successor") },
	})
	ended = sync.OnceValue(ended)
	t.Cleanup(func() { cancel(); _ = ended() }) // the tests check the outcome
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	dbtest.Run(t, "cp", s.path, s.path+".first")
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	s.reach(2)
	late.Store(true)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(2)")
	s.until("capture waits for the lease", waiting.Load)
	s.until("a complete checkpoint", func() bool {
		result := strings.Split(dbtest.SQLite(t, s.path, "PRAGMA wal_checkpoint"), "|") // busy, frames, copied frames
		return result[0] == "0" && result[1] == result[2]
	})
	s.spoil(script)
	late.Store(false)
	return s, ended
}

// awaitReopened waits until the primary has reopened its database.
func (s *testNode) awaitReopened() {
	s.t.Helper()
	s.until("a refusal", func() bool { // it is brief for a recreated database, which then gets a transaction
		return s.status().State == api.StateRefused || s.d.TXLog.Last("app").TXID > 2
	})
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
}

func TestSoleVoterResumesCaptureAfterMissedFrames(t *testing.T) {
	t.Parallel()
	for name, script := range missedFrames {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := missFrames(t, true, script)
			s.awaitReopened()
			next := s.d.TXLog.Last("app").TXID + 1
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(4)")
			s.reach(next)
			if dbtest.SQLite(t, s.path, "SELECT count(*) FROM t WHERE a=3") != "1" && !s.quarantined("3") {
				t.Error("row 3 is neither in the database nor in quarantine")
			}
		})
	}
}

// The frame that survives the cut has only row 1, and must not be replayed over the checkpointed rows.
func TestSoleVoterLosesNothingWithCheckpointedFrames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, rows string }{
		"WAL emptied":           {`: >$1-wal`, "1 2"},
		"WAL cut":               {cutWAL, "1 2"},
		"commits after the cut": {cutWAL + `; sqlite3 $1 'INSERT INTO t VALUES(3); CREATE TABLE u(a)'`, "1 2 3"},
		"backup copied":         {`: >$1-wal; sqlite3 $2 'INSERT INTO t VALUES(77)'; cp $2 $1`, "77"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := missFrames(t, true, c.script)
			s.awaitReopened()
			dbtest.WantRows(t, s.path, c.rows)
			s.wantQuarantined("")
			replica := newTestNode(t)
			replica.follow(s, 1, timelineOf(), s.d.TXLog.Last("app"))
			dbtest.WantRows(t, replica.path, c.rows)
		})
	}
}

func TestSoleVoterAcceptsBackupWithItsWALAfterMissedFrames(t *testing.T) {
	t.Parallel()
	t.Run("another WAL", func(t *testing.T) {
		s, _ := missFrames(t, true,
			`sqlite3 $2 'PRAGMA journal_mode=wal; INSERT INTO t VALUES(77)' ".shell cp $2 $1; cp $2-wal $1-wal"`)
		s.awaitReopened()
		dbtest.WantRows(t, s.path, "77")
		if got := s.status().Warning; !strings.Contains(got, "rollback app") {
			t.Errorf("warning = %q, want the rollback command", got)
		}
	})
	t.Run("an earlier state of the same WAL", func(t *testing.T) {
		s, _ := missFrames(t, true, `cp $1.first $1; `+cutWAL)
		s.awaitReopened()
		dbtest.WantRows(t, s.path, "1")
	})
}

func TestPrimaryStepsDownAfterMissedFrames(t *testing.T) {
	t.Parallel()
	for name, script := range missedFrames {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, ended := missFrames(t, false, script)
			s.until("a refusal", func() bool { return s.status().State == api.StateRefused })
			if err := ended(); !errors.Is(err, dbfile.ErrDisplaced) {
				t.Fatalf("the term ended with %v, want %v", err, dbfile.ErrDisplaced)
			}
			testenv.Must(t, s.d.Fence(t.Context()))
			_, err := s.settle(timelineOf(), false)
			testenv.Must(t, err)
			if !s.quarantined("3") {
				t.Error("row 3 is not in quarantine")
			}
		})
	}
}
