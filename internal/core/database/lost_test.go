package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// If no reachable node has the database's file, the primary shows the status "refused" and prevents
// applications from creating a new file. The primary recovers when a node with a replica returns.
func TestPrimaryWithoutACopy(t *testing.T) {
	t.Parallel()
	away, s, _, stop := followed(t)
	stop()
	if repair, err := away.settle(timelineOf(), false); repair || err != nil {
		t.Fatalf("its own file needs a repair: %v, %v", repair, err)
	}
	testenv.Must(t, s.d.Close(t.Context()))
	removeAll(t, s.path)
	var back atomic.Bool
	cancel, ended := s.begin(&Session{
		Epoch: 2, Valid: func() bool { return true }, Sole: func() bool { return false },
		Fetch: func(ctx context.Context, d *Database) error {
			if !back.Load() {
				return errors.New("nobody answers")
			}
			return d.RestoreReplica(ctx, 2, away.dial(), timelineOf())
		},
	})
	defer func() { cancel(); testenv.Must(t, ended()) }()
	s.until("say that nobody has a copy", func() bool {
		return s.status().State == api.StateRefused && strings.Contains(s.status().Error, ErrLost.Error())
	})
	if output := dbtest.NewApplication(t, s.path).Run("CREATE TABLE IF NOT EXISTS t(a);"); !strings.Contains(output, "readonly") {
		t.Errorf("an application makes a database in its place: %q", output)
	}
	back.Store(true)
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(4)")
	// Five commits create the table and four rows. The new primary adds one commit of its own, which changes
	// the schema version so that connections reload the schema.
	s.reach(6)
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// A power failure between a seed and the first record of its log leaves a replica without a log.
func TestPrimaryCompletesAnInterruptedSeed(t *testing.T) {
	t.Parallel()
	away, s, _, stop := followed(t)
	stop()
	_, err := away.settle(timelineOf(), false)
	testenv.Must(t, err)
	s.close()
	testenv.Must(t, os.RemoveAll(filepath.Join(s.dir, "log")))
	s.open()
	var back atomic.Bool
	cancel, ended := s.begin(&Session{
		Epoch: 2, Valid: always, Sole: func() bool { return false }, Registered: func(string) bool { return true },
		Fetch: func(ctx context.Context, d *Database) error {
			if !back.Load() {
				return ErrNoSource
			}
			return d.RestoreReplica(ctx, 2, away.dial(), timelineOf())
		},
	})
	defer func() { cancel(); testenv.Must(t, ended()) }()
	s.until("a refusal", func() bool { return s.status().State == api.StateRefused })
	if out := dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(9)"); !strings.Contains(out, "readonly") {
		t.Errorf("without a source, a write returned %q, want a read-only error", out)
	}
	back.Store(true)
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(4)")
	s.reach(6)
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// TestSyncCopy checks that SyncForTrim advances a replica's durable position to the last applied transaction. A
// transaction must be durable in the replica before it can be removed from the transaction log.
func TestSyncCopy(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Insert(4)
	goal := primary.reach(5)
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.awaitVisible(goal)
		before := s.d.Replica().Durable()
		got, err := s.d.SyncForTrim(t.Context())
		testenv.Must(t, err)
		if got != goal || before == goal {
			t.Errorf("durable up to %s, before %s; the log ends at %s", got, before, goal)
		}
	})
}

// TestLeaveUnrepaired checks that MoveUnrepairedAside renames a replica that awaits repair. A backup that an
// operator then puts at the same path must not inherit the "needs repair" state.
func TestLeaveUnrepaired(t *testing.T) {
	t.Parallel()
	_, s, _, stop := followed(t)
	stop()
	// The next step needs an open database, but the follower may have stopped before opening it. Fence opens
	// the database as a side effect.
	testenv.Must(t, s.d.Fence(t.Context()))
	testenv.Must(t, s.d.Replica().Forget(t.Context()))
	testenv.Must(t, s.d.Close(t.Context()))
	if !s.d.LacksReplica() {
		t.Fatal("a file that is only good for being repaired counts as a copy")
	}
	testenv.Must(t, s.d.MoveUnrepairedAside())
	if !s.d.Missing() {
		t.Error("it is in the way still")
	}
	backup := filepath.Join(t.TempDir(), "backup.db")
	dbtest.CreateTable(t, backup)
	testenv.Must(t, os.Rename(backup, s.path))
	if s.d.LacksReplica() {
		t.Error("a backup counts as what it has replaced")
	}
}

// A writable file is no interrupted seed, and may be newer than every replica.
func TestPrimaryThatLostItsLogKeepsItsWritableFile(t *testing.T) {
	t.Parallel()
	s, older, app, stop := followed(t)
	stop()
	app.Insert(4)
	s.close()
	testenv.Must(t, os.RemoveAll(filepath.Join(s.dir, "log")))
	s.open()
	s.leadAs(&Session{
		Epoch: 2, Valid: always, Registered: func(string) bool { return true },
		Fetch: func(ctx context.Context, d *Database) error {
			return d.RestoreReplica(ctx, 2, older.dial(), timelineOf())
		},
	})
	dbtest.WantRows(t, s.path, "1 2 3 4")
	s.wantQuarantined("")
}
