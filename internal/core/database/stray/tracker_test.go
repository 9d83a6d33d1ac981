package stray

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// testNode has a watched directory and a cluster state that the test sets. It is not a sole voter.
type testNode struct {
	*Tracker
	t       *testing.T
	config  config.Config
	cluster *cluster.Cluster
	shared  *dbfile.Shared
	behind  bool // the cluster state has not caught up
}

// cases runs each function in virtual time with a new node.
func cases(t *testing.T, all map[string]func(*testing.T, *testNode)) {
	for name, test := range all {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			logger, dir := slog.New(slog.DiscardHandler), virtualtest.TempDir(t)
			c, err := cluster.Open(virtualtest.Context(t), cluster.Config{DataDir: dir, Name: "n1", Listen: "127.0.0.1:0",
				Token: secure.NewToken(), Logger: logger})
			testenv.Must(t, err)
			defer c.Close()
			joining, cancel := context.WithTimeout(virtualtest.Context(t), time.Second)
			defer cancel()
			_ = c.Join(joining, []string{"127.0.0.1:7400"}) // finds no peer, but starts Raft
			log, err := txlog.Open(filepath.Join(dir, "log"), txlog.Options{Logger: logger})
			testenv.Must(t, err)
			defer log.Close()
			n := &testNode{t: t, cluster: c, shared: &dbfile.Shared{Logger: logger, TXLog: log},
				config: config.Config{Name: "n1", DataDir: dir, DBDir: virtualtest.TempDir(t), Logger: logger}}
			n.start(false)
			test(t, n)
		})
	}
}

// start discards what the process remembers.
func (n *testNode) start(wasVoter bool) {
	registry, err := catalog.Open(n.config, func(string) string { return "" })
	testenv.Must(n.t, err)
	_ = registry.Scan() // the tracker must report a failure
	n.Tracker = New(catalog.NewDatabases(&n.config, n.cluster, registry, n.shared, metrics.New(metrics.Sources{}), catalog.Callbacks{}),
		func() bool { return !n.behind })
	n.Load(wasVoter)
}

func (n *testNode) path() string { return filepath.Join(n.config.DBDir, "shop.db") }

func (n *testNode) signUp() {
	dbtest.SQLite(n.t, n.path(), "PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(a); INSERT INTO t VALUES(1)")
}

// log adds the tenant to the log in the given epoch.
func (n *testNode) log(epoch walstream.Epoch) {
	testenv.Must(n.t, n.shared.TXLog.Base(&walstream.Header{Database: "shop", Kind: walstream.KindBase, Time: time.Now(),
		PageSize: 4096, PageCount: 2, Post: dbtest.At(epoch, 1)}))
}

func (n *testNode) setState(s state.State) {
	s.Version = state.Version
	snapshot, err := s.Encode()
	testenv.Must(n.t, errors.Join(err, n.cluster.Machine.Restore(snapshot)))
}

// hide makes the watched directory unreadable.
func (n *testNode) hide() (undo func()) {
	dir := n.config.DBDir
	testenv.Must(n.t, errors.Join(os.Rename(dir, dir+".away"), os.WriteFile(dir, nil, 0o600)))
	return func() { testenv.Must(n.t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir))) }
}

// poll returns the status after one survey.
func (n *testNode) poll() (st api.Status, problems error) {
	_ = n.databases.Registry.Scan() // the tracker must report a failure
	n.refresh(n.t.Context(), true)
	problems = n.Report(&st)
	return st, problems
}

// Parts of the tracker's errors.
const (
	safe       = "<nil>"
	stranded   = "the commits of shop are only on this node"
	superseded = "the cluster has other databases"
	unknown    = "cannot tell"
)

// want checks the verdicts on an exit and on leaving the cluster, and that the status agrees with the latter.
func (n *testNode) want(exit, leave string) {
	n.t.Helper()
	if err := n.CheckExit(n.t.Context()); !strings.Contains(fmt.Sprint(err), exit) {
		n.t.Errorf("exit: got %v, want %q", err, exit)
	}
	if err := n.CheckLeave(n.t.Context()); !strings.Contains(fmt.Sprint(err), leave) {
		n.t.Errorf("leave: got %v, want %q", err, leave)
	}
	time.Sleep(pollInterval)
	st, problems := n.poll()
	if (len(st.Databases) == 1 && st.Databases[0].Error != "") != (leave == stranded) || (problems != nil) != (leave == unknown) {
		n.t.Errorf("status: got %+v and %v, want %q", st.Databases, problems, leave)
	}
}

// age moves the last term into the past.
func (n *testNode) age() {
	n.term.Store(&term{Began: time.Now().Add(-3 * Window), Ended: time.Now().Add(-2 * Window)})
	n.saveLocked()
}

func TestTenantIsNeverLeftBehindSilently(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a late signup": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)()
			n.behind = true // the term proves otherwise
			dbtest.CreateTable(t, n.path())
			n.want(safe, safe)
			n.signUp()
			n.want(stranded, stranded)
			n.age()
			n.start(true)
			n.want(unknown, unknown)
			n.behind = false
			n.want(stranded, stranded)
			testenv.Must(t, os.Remove(n.path()))
			n.want(safe, safe)
			n.signUp()
			n.want(safe, safe)
		},
		"a signup after a crash": func(_ *testing.T, n *testNode) {
			n.BeginTerm(1)
			n.poll()
			n.signUp()
			n.start(true)
			n.want(stranded, stranded)
		},
		"a signup whose hour ends after the start": func(_ *testing.T, n *testNode) {
			n.BeginTerm(1)()
			n.poll()
			n.signUp()
			n.start(true)
			n.age()
			n.want(stranded, stranded)
			n.log(1)
			n.want(stranded, stranded)
		},
		"a write that changes no timestamp": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)()
			dbtest.CreateTable(t, n.path())
			n.want(safe, safe)
			before, err := os.Stat(n.path())
			testenv.Must(t, err)
			n.signUp()
			testenv.Must(t, os.Chtimes(n.path(), time.Time{}, before.ModTime()))
			n.want(stranded, stranded)
		},
		"a file that is empty at the start": func(t *testing.T, n *testNode) {
			testenv.Must(t, os.WriteFile(n.path(), nil, 0o600))
			n.start(true)
			n.poll()
			n.BeginTerm(1)()
			n.signUp()
			n.want(stranded, stranded)
		},
		"the status keeps an error while it matters": func(t *testing.T, n *testNode) {
			want := func(is api.State, want string) {
				t.Helper()
				n.poll()
				st := api.Status{Databases: []api.Database{{Name: "shop", Path: n.path(), State: is, Error: "rejected"}}}
				n.Report(&st)
				if len(st.Databases) != min(len(want), 1) || !strings.Contains(fmt.Sprint(st.Databases), want) {
					t.Errorf("got %+v, want %q", st.Databases, want)
				}
			}
			n.BeginTerm(1)()
			n.signUp()
			want(api.StateRefused, "rejected")
			want(api.StateUnmade, "only on this node")
			testenv.Must(t, os.Remove(n.path()))
			want(api.StateRefused, "")
			end := n.BeginTerm(2)
			want(api.StateRefused, "rejected")
			end()
			n.setState(state.State{Databases: []string{"shop"}})
			want(api.StateRefused, "rejected")
			n.setState(state.State{})
			n.log(2)
			want(api.StateRefused, "rejected")
		},
		"a signup after the exit": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)()
			testenv.Must(t, n.CheckExit(t.Context()))
			n.signUp()
			n.start(true)
			n.want(stranded, stranded)
		},
		"a repeated signup": func(_ *testing.T, n *testNode) {
			n.BeginTerm(1)()
			n.signUp()
			n.setState(state.State{Databases: []string{"shop"}})
			n.want(superseded, superseded)
			n.log(2)
			n.want(safe, safe)
		},
		"a follower's own file": func(t *testing.T, n *testNode) {
			n.signUp()
			n.poll()
			n.start(true)
			n.behind = true
			n.want(safe, unknown)
			n.BeginTerm(1)()
			n.want(safe, safe)
			if st, _ := n.poll(); !slices.Equal(st.LocalFiles, []string{n.path()}) {
				t.Errorf("local files: %v", st.LocalFiles)
			}
		},
		"an unreadable directory": func(_ *testing.T, n *testNode) {
			undo := n.hide()
			n.want(safe, unknown)
			undo()
			n.BeginTerm(1)()
			n.signUp()
			n.poll()
			n.age()
			undo = n.hide()
			n.want(unknown, unknown)
			n.start(true)
			n.want(unknown, unknown)
			undo()
			n.want(stranded, stranded)
		},
		"logged, but not registered": func(_ *testing.T, n *testNode) {
			n.signUp()
			n.log(2)
			n.setState(state.State{Primary: state.Primary{Epoch: 2}})
			n.want(safe, safe) // the registration may be on its way
			n.setState(state.State{Primary: state.Primary{Epoch: 3}})
			n.want(stranded, stranded)
			n.setState(state.State{Primary: state.Primary{Epoch: 3}, Unregistered: []string{"shop"}})
			n.want(safe, safe)
		},
		"logged in this node's term": func(t *testing.T, n *testNode) {
			dbtest.CreateTable(t, n.path()) // the log may have rows that the file lacks
			n.poll()
			end := n.BeginTerm(2)
			n.log(2)
			end()
			n.want(stranded, stranded)
			for _, s := range []state.State{{Databases: []string{"shop"}}, {Unregistered: []string{"shop"}}} {
				s.Primary.Epoch = 3
				n.setState(s)
				if n.Orphaned("shop") || n.Orphaned("unlogged") {
					t.Errorf("a database is orphaned in %+v", s)
				}
			}
		},
		"a handover finds it under a deleted name": func(t *testing.T, n *testNode) {
			n.signUp()
			n.start(false) // the deleted database is older than the term
			n.BeginTerm(2)
			testenv.Must(t, os.Remove(n.path()))
			n.databases.RemoveChangeLog = func(string) error { return nil }
			n.shared.Quarantine = quarantine.Of(n.config.DataDir)
			n.setState(state.State{Deleted: map[string]walstream.Position{"shop": dbtest.At(1, 1)}})
			_, err := n.databases.Purge(t.Context(), []string{"shop"})
			testenv.Must(t, err)
			n.signUp()
			dbtest.WantOutput(t, fmt.Sprint(n.Adopting(t.Context())), "[shop]")
		},
		"a handover waits for it": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)
			n.signUp()
			dbtest.CreateTable(t, filepath.Join(n.config.DBDir, "empty.db"))
			dbtest.WantOutput(t, fmt.Sprint(n.Adopting(t.Context())), "[shop]")
			d, err := n.databases.Get("shop")
			testenv.Must(t, err)
			d.Progress.OnReplica = nil
			for is, want := range map[api.State]string{api.StateFenced: "[shop]", api.StateUnmade: "[shop]", api.StateRefused: "[]"} {
				d.Progress.SetState(is, nil)
				dbtest.WantOutput(t, fmt.Sprint(n.Adopting(t.Context(), "shop")), want)
			}
		},
	})
}

// A node that has joined the wrong cluster must keep its files.
func TestFilesAreSupersededOnlyInADirectoryOfThisCluster(t *testing.T) {
	want := func(n *testNode, supersedes bool) {
		n.t.Helper()
		if n.Supersedes("shop") != supersedes {
			n.t.Errorf("the file is superseded: %t", !supersedes)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a first start": func(t *testing.T, n *testNode) {
			undo := n.hide()
			n.poll()
			want(n, false)
			undo()
			n.signUp()
			n.behind = true
			n.poll()
			want(n, false)
			n.behind = false
			n.setState(state.State{Databases: []string{"shop"}})
			n.poll()
			n.start(true)
			want(n, false)
			testenv.Must(t, os.Remove(n.path()))
			n.poll()
			n.start(false)
			want(n, true)
		},
		"an absent volume": func(t *testing.T, n *testNode) {
			volumes := filepath.Join(n.config.DataDir, "volumes")
			testenv.Must(t, errors.Join(durable.MkdirAll(volumes),
				durable.WriteJSON(filepath.Join(volumes, "1.json"), map[string]any{"version": 1, "point": n.config.DBDir}, 0o600)))
			n.start(false)
			n.poll()
			want(n, false)
			if n.CheckLeave(t.Context()) == nil {
				t.Error("the node may leave")
			}
		},
		"other flags": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)
			want(n, true)
			n.poll()
			n.config.Databases = []config.Database{{Name: "shop", Path: n.path()}}
			n.start(true)
			want(n, false)
			n.config.Databases, n.config.DBDir = nil, t.TempDir()
			n.start(true)
			want(n, false)
		},
		"no valid record": func(t *testing.T, n *testNode) {
			testenv.Must(t, os.Remove(n.recordPath()))
			n.start(true)
			want(n, true)
			n.stored.Cluster = "another"
			testenv.Must(t, durable.WriteJSON(n.recordPath(), n.stored, 0o600))
			n.start(true)
			want(n, false)
			testenv.Must(t, os.WriteFile(n.recordPath(), []byte("{"), 0o600))
			n.start(true)
			want(n, false)
		},
	})
}

func TestRunningTrackerNoticesChanges(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){"a term and a signup": func(t *testing.T, n *testNode) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { n.Run(ctx) })
		defer running.Wait()
		defer cancel()
		want := func(when string, primary bool, stranded int) {
			time.Sleep(3 * pollInterval)
			synctest.Wait()
			var r record
			testenv.Must(t, durable.ReadJSON(n.recordPath(), recordVersion, &r))
			var st api.Status
			n.Report(&st)
			if r.Term.running() != primary || len(st.Databases) != stranded {
				t.Errorf("%s: stored %+v, reported %+v", when, r, st.Databases)
			}
		}
		want("idle", false, 0)
		testenv.Must(t, errors.Join(os.Remove(n.recordPath()), os.Mkdir(n.recordPath(), 0o700)))
		end := n.BeginTerm(1)
		synctest.Wait()
		testenv.Must(t, os.Remove(n.recordPath()))
		want("in a term, after a failed write", true, 0)
		end()
		want("after the term", false, 0)
		dbtest.CreateTable(t, n.path())
		testenv.Must(t, n.databases.Registry.Scan())
		want("with a schema", false, 0)
		dbtest.NewApplication(t, n.path()).Insert(1)
		want("with a row in the WAL", false, 1)
	}})
}

func TestAcceptedFileIsNoProblemUntilItChanges(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"across restarts": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)()
			for range 2 {
				n.signUp()
				n.want(stranded, stranded)
				for _, want := range []Verdict{Stranded, Local} {
					if got, err := n.Accept(t.Context(), "shop"); got != want || err != nil {
						t.Fatalf("Accept() = %v, %v; want %v", got, err, want)
					}
					n.want(safe, safe)
					n.start(true)
					n.want(safe, safe)
				}
				dbtest.SQLite(t, n.path(), "INSERT INTO t VALUES(zeroblob(9000))")
				n.want(stranded, stranded)
			}
		},
		"the record cannot be written": func(t *testing.T, n *testNode) {
			n.BeginTerm(1)()
			n.signUp()
			n.poll()
			n.config.DataDir = n.path()
			if _, err := n.Accept(t.Context(), "shop"); err == nil {
				t.Error("Accept succeeds, although a restart would undo it")
			}
			n.want(stranded, stranded)
		},
	})
}
