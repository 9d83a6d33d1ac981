package handover

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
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
		"a database that is never opened may have commits": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.change(func(s *state.State) { s.Databases = []string{"app", "later"} })
			wantError(t, n.stop(), "has not finished reading later")
			n.wantArchived()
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

func TestSoleVoterEndsRequestsBeforeItsLastUpload(t *testing.T) {
	// stopWithLateCommit commits a row after the last upload, and returns the verdict of the stop.
	stopWithLateCommit := func(n *testNode, synced bool) error {
		n.voters.Store(&[]string{"n1"})
		d := n.Known("app")
		flush := func() *walstream.Position {
			pos, err := d.Flush(n.t.Context())
			testenv.Must(n.t, err)
			return &pos
		}
		d.LastSync.Store(flush())
		signalled, signal := context.WithCancel(n.t.Context())
		running, end := context.WithCancel(n.t.Context())
		result := n.h.StopWhen(signalled, running, end, Tasks{Failed: context.Background(), StopApp: n.stopApp, StopProxies: func(time.Time) {}})
		signal()
		<-running.Done()
		n.wantWrite("app", accepted)
		if pos := flush(); synced {
			d.LastSync.Store(pos)
		}
		n.endTerm()
		return result()
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a request commits while the proxies close": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.stopProxies = func() {
				if !n.term.Phase.Leaving() {
					t.Error("the primary still admits writes")
				}
				n.wantWrite("app", accepted)
			}
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"a running SQL write ends before the last upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			finished := false
			n.h.FinishSQL = func(context.Context) {
				time.Sleep(time.Second)
				n.wantWrite("app", accepted)
				finished = true
			}
			testenv.Must(t, n.stop())
			if !finished {
				t.Error("the stop has not waited for the write")
			}
			n.wantArchived()
		},
		"uploads continue during the limited wait for an SQL write": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.h.FinishSQL = func(ctx context.Context) {
				if deadline, _ := ctx.Deadline(); time.Until(deadline) > maxDrainTime {
					t.Errorf("the wait may take %s, want at most %s", time.Until(deadline), maxDrainTime)
				}
				time.Sleep(earlyUploadInterval / 2)
				n.wantWrite("app", accepted)
				<-ctx.Done()
				n.wantArchived()
				n.wantWrite("app", accepted)
			}
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"the proxies serve reads during a slow upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			_, err := n.Known("app").Flush(t.Context())
			testenv.Must(t, err)
			n.bucket.Inject(store.Fault{Kind: store.KindPut, Delay: 2 * maxDrainTime, Times: 1})
			n.stopProxies = n.wantArchived
			testenv.Must(t, n.stop())
		},
		"reads that write do not prolong a slow upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			const uploadTime = 8 * time.Second // a stop has time for two uploads
			n.bucket.Inject(store.Fault{Kind: store.KindPut, Delay: uploadTime, Times: 10})
			commit := func() {
				n.wantWrite("app", accepted)
				_, err := n.Known("app").Flush(t.Context())
				testenv.Must(t, err)
			}
			commit()
			starting, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			n.h.Archives().FlushEarly(starting, n.term) // that upload continues, and lacks the next commit
			commit()
			n.stopProxies = background.Run(func(serving context.Context) {
				for backoff.Sleep(serving, 3*time.Second) {
					commit()
				}
			})
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"a later commit that a sync has confirmed fails the stop": func(t *testing.T, n *testNode) {
			wantError(t, stopWithLateCommit(n, true), "a sync has confirmed commits of app after the last upload")
		},
		"a later commit without a sync does not": func(t *testing.T, n *testNode) {
			testenv.Must(t, stopWithLateCommit(n, false))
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
