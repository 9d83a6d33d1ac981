package database

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Each script commits row 3 and leaves a wal-index whose newest frames are checkpointed, but absent from the open WAL.
var missedFrames = map[string]string{
	"database recreated": `rm $1; sqlite3 $1 'PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(3)'`,
	"WAL removed":        `rm $1-wal; sqlite3 $1 'INSERT INTO t VALUES(3); PRAGMA wal_checkpoint'`,
	"WAL emptied":        `sqlite3 $1 'INSERT INTO t VALUES(3); PRAGMA wal_checkpoint'; : >$1-wal`,
}

// missFrames starts a primary that logs row 1. A late lease then holds up its capture while row 2 is committed and the
// script runs.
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

func TestSoleVoterResumesCaptureAfterMissedFrames(t *testing.T) {
	t.Parallel()
	for name, script := range missedFrames {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := missFrames(t, true, script)
			s.until("a refusal", func() bool { return s.status().State == api.StateRefused })
			s.until("capture", func() bool { return s.status().State == api.StatePrimary })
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
	const cut = `truncate -s 4152 $1-wal` // the header and one frame
	for name, c := range map[string]struct{ script, rows string }{
		"WAL emptied":           {`: >$1-wal`, "1 2"},
		"WAL cut":               {cut, "1 2"},
		"commits after the cut": {cut + `; sqlite3 $1 'INSERT INTO t VALUES(3); CREATE TABLE u(a)'`, "1 2 3"},
		"backup copied":         {`: >$1-wal; sqlite3 $2 'INSERT INTO t VALUES(77)'; cp $2 $1`, "77"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := missFrames(t, true, c.script)
			s.until("a refusal", func() bool { return s.status().State == api.StateRefused })
			s.until("capture", func() bool { return s.status().State == api.StatePrimary })
			dbtest.WantRows(t, s.path, c.rows)
			s.wantQuarantined("")
			replica := newTestNode(t)
			replica.follow(s, 1, timelineOf(), s.d.TXLog.Last("app"))
			dbtest.WantRows(t, replica.path, c.rows)
		})
	}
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
