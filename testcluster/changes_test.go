package testcluster_test

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/mirror"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// TestRowChanges checks that the stream of row changes survives node failures. Two consumers start reading on
// different nodes, and the test kills the primary and then the followers. Both consumers must receive the same,
// complete changes, and none that a failover discards.
func TestRowChanges(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 3*time.Minute, testcluster.Options{Args: append([]string{"--changes", "*"}, calm...)})
	banks := map[*testcluster.Node]*app.Child{}
	for _, n := range w.Nodes {
		banks[n] = w.writer(n, "proof", "--reopen", "--rate", "100")
	}
	old := w.ready(banks)
	mirrors := []*mirror.Mirror{mirror.New(testcluster.DatabaseName), mirror.New(testcluster.DatabaseName)}
	ctx, stop := context.WithCancel(w.ctx)
	var reading sync.WaitGroup
	follow := func() {
		for i, m := range mirrors {
			reading.Go(func() {
				if err := m.Follow(ctx, w.Nodes, i, nil); err != nil {
					t.Error(err)
				}
			})
		}
	}
	follow()
	w.waitMore(banks[old], 100)
	old.Kill()
	heir := w.primary(old)
	testenv.Must(w.t, w.StartNode(old))
	w.waitMore(banks[heir], 100)
	for _, n := range w.Nodes { // Restart the followers, so that consumers that read from them must reconnect.
		if n != heir {
			n.Kill()
			testenv.Must(w.t, w.StartNode(n))
			w.ready(banks)
		}
	}
	for _, n := range w.Nodes {
		w.finish(banks[n])
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	stop()
	reading.Wait()
	ctx, stop = context.WithTimeout(w.ctx, time.Minute)
	defer stop()
	end := w.lastCommit()
	for i, m := range mirrors {
		testenv.Must(w.t, m.Follow(ctx, w.Nodes, i, func() walstream.Position { return end }))
		testenv.Must(w.t, m.Check(w.ctx, heir.DB(testcluster.DatabaseName)))
		t.Logf("%d changes, from %d nodes, %d times all rows: %q", len(m.Events), m.Moves, m.Begins, m.BeginReasons)
		if m.Begins != 1 || m.Proved == 0 {
			t.Errorf("reader %d has compared %d checksums, and had to read all rows %d times: %q", i, m.Proved, m.Begins, m.BeginReasons)
		}
	}
	both, err := mirrors[0].Same(mirrors[1])
	testenv.Must(w.t, err)
	if both == 0 {
		t.Error("they have nothing in common")
	}
}

// TestRowChangesOfRollback checks that rolling a database back to an earlier commit appears as ordinary row
// changes to a consumer on a follower. The test then changes the database's page size. The consumer must then
// receive all rows again, along with the reason.
func TestRowChangesOfRollback(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	a := newArchived(t, 3*time.Minute, testcluster.Options{Size: 2, Args: append([]string{"--changes", "*"}, calm...)})
	a.startAll()
	primary := a.primary()
	reader := mirror.New(testcluster.DatabaseName)
	// caughtUp lets the consumer read changes up to the primary's current position, and compares its rows with
	// the primary's. The argument says how many times in total the consumer should have received a full copy of
	// all rows.
	caughtUp := func(begins int) {
		t.Helper()
		end := a.lastCommit()
		testenv.Must(a.t, reader.Follow(a.ctx, a.Nodes[1:], 0, func() walstream.Position { return end }))
		testenv.Must(a.t, reader.Check(a.ctx, primary.DB(testcluster.DatabaseName)))
		if reader.Begins != begins {
			t.Fatalf("it had to read all rows %d times, want %d: %q", reader.Begins, begins, reader.BeginReasons)
		}
	}
	written := func() {
		t.Helper()
		bank := a.writer(primary, "bank", "--count", "50")
		_, err := bank.Wait()
		testenv.Must(a.t, err)
	}
	written()
	point := a.waitArchived(primary)
	written()
	a.waitArchived(primary)
	caughtUp(1)
	before := len(reader.Events)
	a.rollback(primary, url.Values{"txid": {point}})
	caughtUp(1)
	if len(reader.Events) == before {
		t.Error("no row was changed back")
	}

	a.changePageSize(primary)
	written()
	caughtUp(2)
	if why := reader.BeginReasons[1]; !strings.Contains(why, "page size changed") {
		t.Errorf("it is told %q", why)
	}
}

// TestTouchedTables checks that commit events on every node, including followers, name the modified tables.
func TestTouchedTables(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, time.Minute, testcluster.Options{Args: calm})
	banks := w.startBanks(20)
	primary := w.ready(banks)
	for _, n := range w.Nodes {
		stream := &eventCollector{t: t}
		got := stream.until(w.ctx, n, "a table by its name", touches("account"))
		names := got.Tables.Names()
		for _, name := range names {
			if name != "account" && name != "register" && name != "last" && name != "meta" {
				t.Errorf("%s says that %q were touched", n.Name, names)
			}
		}
		t.Logf("%s (the primary is %s): %q", n.Name, primary.Name, names)
	}
	for _, n := range w.Nodes {
		w.finish(banks[n])
	}
}

func touches(table string) func(events.Event) bool {
	return func(e events.Event) bool {
		return e.Type == events.Commit && e.Tables != events.AnyTable && slices.Contains(e.Tables.Names(), table)
	}
}
