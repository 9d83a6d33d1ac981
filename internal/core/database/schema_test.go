package database

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A connection must reload its cached schema after a failover loses a schema change.
//
// SQLite detects a stale schema by a change counter. Here the old and the new primary each create one table, so
// their counters could match although their schemas differ.
func TestConnectionForgetsLostTables(t *testing.T) {
	t.Parallel()
	old, successor, app, stop := followed(t)
	stop()
	app.Run("CREATE TABLE accounts(id INTEGER PRIMARY KEY, name);")
	if output := app.Run("SELECT count(*) FROM accounts;"); output != "0" {
		t.Fatalf("the table is not there: %q", output)
	}
	start := successor.d.TXLog.Last("app")
	line := timelineOf(start)
	if repair, err := successor.settle(line, true); repair || err != nil {
		t.Fatalf("the heir needs a repair: %v, %v", repair, err)
	}
	defer successor.leadAs(&Session{Epoch: 2, Valid: func() bool { return true }, Sole: func() bool { return false }})()
	dbtest.SQLite(t, successor.path, "CREATE TABLE secrets(id INTEGER PRIMARY KEY, token); INSERT INTO secrets(token) VALUES('s3cr3t')")
	goal, err := successor.d.Flush(t.Context())
	testenv.Must(t, err)
	old.follow(successor, 2, line, goal)
	dbtest.WantRows(t, old.path, "1 2 3")
	if output := app.Run("SELECT * FROM accounts;"); !strings.Contains(output, "no such table") {
		t.Errorf("a connection that knew the lost table reads %q from it", output)
	}
}

// When the page size changes, the follower creates a new replica file. Connections to the old file get an error
// in their next transaction and must reopen the database.
func TestReadersLeaveCopyOfAnotherPageSize(t *testing.T) {
	t.Parallel()
	primary, follower, app, stop := followed(t)
	reader := dbtest.NewApplication(t, follower.path)
	if output := reader.Run("SELECT count(*) FROM t;"); output != "3" {
		t.Fatalf("the copy has %q rows", output)
	}
	stop()
	primary.close()
	app.Kill()
	changePageSize(t, primary.path)
	primary.open()
	defer primary.lead(1)()
	follower.follow(primary, 1, timelineOf(), primary.reach(5))
	dbtest.WantRows(t, follower.path, "1 2 3 4")
	if output := reader.Run("SELECT count(*) FROM t;"); !strings.Contains(output, "not a database") {
		t.Errorf("who had the old copy open sees %q rows", output)
	}
}

// A failover can undo a schema change that connections have cached. The new primary therefore commits a new
// schema version, to make them reload. That commit holds no user data. If a second failover discards it, the
// quarantine must not count it as a lost commit.
func TestRenewedSchemaIsNoLostCommit(t *testing.T) {
	t.Parallel()
	for _, commits := range []uint64{0, 2} {
		_, successor, _, stop := followed(t)
		stop()
		start := successor.d.TXLog.Last("app")
		if repair, err := successor.settle(timelineOf(start), true); repair || err != nil {
			t.Fatalf("the heir needs a repair: %v, %v", repair, err)
		}
		end := successor.leadAs(&Session{Epoch: 2, Valid: func() bool { return true }, Sole: func() bool { return false }})
		for range commits {
			dbtest.SQLite(t, successor.path, "INSERT INTO t VALUES(9)")
		}
		successor.reach(start.TXID + 1 + walstream.TXID(commits))
		end()
		line := timelineOf(start)
		line.Terms[1].Epoch = 3 // Another node started epoch 3 from the same position, so all of epoch 2 is lost.
		_, err := successor.settle(line, false)
		testenv.Must(t, err)
		if commits == 0 {
			successor.wantQuarantined("")
		} else if entry, _ := successor.quarantineEntry(); entry.Logged != commits {
			t.Errorf("%d commits were lost, the entry says %d", commits, entry.Logged)
		}
	}
}
