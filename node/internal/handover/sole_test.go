package handover

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// scanningNode has one database, which reaches the given state during a wait. A later tenant is never opened.
type scanningNode struct {
	Databases
	d       *database.Database
	reaches api.State
}

func (n scanningNode) Names() []string { return []string{n.d.Name, "later"} }

func (n scanningNode) Known(name string) *database.Database {
	if name != n.d.Name {
		return nil
	}
	return n.d
}

func (n scanningNode) Await(_ context.Context, done func() bool) bool {
	if !done() {
		n.d.Progress.SetState(n.reaches, nil)
	}
	return done()
}

func TestStopFailsIfScanDoesNotEnd(t *testing.T) {
	for reaches, fails := range map[api.State]bool{api.StateFenced: true, api.StatePrimary: false, api.StateUnmade: false} {
		file := dbfile.New(&dbfile.Shared{}, "app", "app.db", t.TempDir(), nil, nil)
		n := scanningNode{d: &database.Database{Database: file}, reaches: reaches}
		h := &Coordinator{Node: Node{Databases: n}}
		if err := h.awaitScans(t.Context(), []string{"app"}); (err != nil) != fails {
			t.Errorf("the database is %s after the wait: %v", reaches, err)
		}
	}
}

func TestSoleVoterStopsWithAFailingDatabase(t *testing.T) {
	const (
		newRow        = "CREATE TABLE late AS SELECT 77"
		unknownFormat = `cp "$0" "$0.new"; printf '\011' | dd of="$0.new" bs=1 seek=19 conv=notrunc; mv "$0.new" "$0"`
	)
	spoil := func(n *testNode, script string) {
		n.voters.Store(&[]string{"n1"})
		d := n.Known("app")
		dbtest.Run(n.t, "sh", "-c", script, d.Path)
		testenv.Eventually(n.t, "the refusal", func() bool { return d.Progress.State() == api.StateRefused })
	}
	// removeUnnoticed removes files of a sole voter's database, and returns its path.
	removeUnnoticed := func(n *testNode, suffixes ...string) string {
		n.voters.Store(&[]string{"n1"})
		time.Sleep(time.Minute) // an idle capture rarely checks its path
		path := n.Known("app").Path
		for _, suffix := range suffixes {
			testenv.Must(n.t, os.Remove(path+suffix))
		}
		return path
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a database in an unknown format may have commits": func(t *testing.T, n *testNode) {
			spoil(n, unknownFormat)
			wantError(t, n.stop(), "the archive may lack commits of app")
		},
		"a file that has just taken the path may have commits": func(t *testing.T, n *testNode) {
			dbtest.SQLite(t, removeUnnoticed(n, "", "-wal", "-shm"), newRow)
			wantError(t, n.stop(), "the archive may lack commits of app")
		},
		"a new WAL may have commits": func(t *testing.T, n *testNode) {
			dbtest.SQLite(t, removeUnnoticed(n, "-wal"), newRow)
			wantError(t, n.stop(), "the archive may lack commits of app")
		},
		"a new wal-index may have commits": func(t *testing.T, n *testNode) {
			dbtest.SQLite(t, removeUnnoticed(n, "-shm"), newRow)
			wantError(t, n.stop(), "the archive may lack commits of app")
		},
		"a removed WAL hides no commit": func(t *testing.T, n *testNode) {
			removeUnnoticed(n, "-wal", "-shm")
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"a signup during the last upload is no failure": func(t *testing.T, n *testNode) {
			spoil(n, unknownFormat) // like a tenant that is being adopted, it has a log and no capture
			synctest.Wait()
			n.Known("app").Progress.SetState(api.StateRefused, dbfile.ErrNotCreated)
			testenv.Must(t, n.h.checkCaptured(t.Context()))
		},
		"a file that is not a database has none": func(t *testing.T, n *testNode) {
			spoil(n, `seq 5000 >"$0.new"; mv "$0.new" "$0"`)
			testenv.Must(t, n.stop())
		},
		"a file behind a missing link may have commits": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			d := n.Known("app")
			dbtest.Run(t, "sh", "-ec", `sqlite3 "$0" ".backup $0.target"; ln -s "$0.target" "$0.new"; mv "$0.new" "$0"`, d.Path)
			testenv.Eventually(t, "the capture of the link's target", func() bool {
				_, err := os.Stat(d.Dir + "/links.json")
				return err == nil && d.Capture.Running()
			})
			spoil(n, `rm "$0"`)
			wantError(t, n.stop(), "waiting for a symbolic link")
		},
		"a missing file has none": func(t *testing.T, n *testNode) {
			spoil(n, `rm "$0"*`)
			testenv.Must(t, n.stop())
		},
		"a failed fsync does not stop the upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			d := n.Known("app")
			_, err := d.Flush(t.Context())
			testenv.Must(t, err)
			failFsyncs(t, d)
			n.wantWrite("app", accepted)
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
	})
}

// failFsyncs makes one fsync of the WAL fail, which the database remembers.
func failFsyncs(t *testing.T, d *database.Database) {
	null, err := os.Open(os.DevNull)
	testenv.Must(t, err)
	defer null.Close()
	fd := int(d.File.Wal().Fd())
	saved, err := unix.Dup(fd)
	testenv.Must(t, err)
	defer unix.Close(saved)
	testenv.Must(t, unix.Dup3(int(null.Fd()), fd, unix.O_CLOEXEC))
	if err := d.SyncFiles(t.Context()); !errors.Is(err, unix.EINVAL) {
		t.Errorf("SyncFiles() = %v, want %v", err, unix.EINVAL)
	}
	testenv.Must(t, unix.Dup3(saved, fd, unix.O_CLOEXEC))
}
