package once

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// migrate runs a request on n1, which must execute it, and writes to the given databases.
func (w *fakeCluster) migrate(t *testing.T, req api.Once, databases ...string) {
	t.Helper()
	c := w.call(t, "n1", req)
	c.want(api.OnceRun, "")
	for _, db := range databases {
		w.write(db)
	}
	c.finish(0)
}

// rollBack commits and records a rollback.
func (w *fakeCluster) rollBack(t *testing.T, db string, to walstream.TXID) {
	t.Helper()
	w.write(db)
	w.must(t, state.Command{Rollback: &state.Rollback{ID: rand.Text(), Database: db, To: to, At: w.content[db]}})
}

// restartApp simulates "lsnode restart-app" on the primary.
func (w *fakeCluster) restartApp() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deployed = w.state
}

func TestOnceAfterRollback(t *testing.T) {
	runCase(t, "an undone command runs again, once", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, api.Once{}, "app")
		w.rollBack(t, "app", 1)
		n2 := w.call(t, "n2", api.Once{})
		n2.want(api.OnceWaiting, "has undone it")
		w.migrate(t, api.Once{}, "app")
		n2.want(api.OnceDone, "")
		w.call(t, "n1", api.Once{}).want(api.OnceDone, "")
		w.rollBack(t, "app", 2) // to the result of the first run
		w.call(t, "n1", api.Once{}).want(api.OnceDone, "")
	})
	runCase(t, "undoing the rollback supersedes a failed repetition", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, api.Once{}, "app")
		w.rollBack(t, "app", 1)
		w.call(t, "n1", api.Once{}).finish(1)
		w.call(t, "n2", api.Once{}).want(api.OnceFailed, "status 1")
		w.rollBack(t, "app", 2)
		for _, name := range []string{"n1", "n2"} {
			w.call(t, name, api.Once{Retry: true}).want(api.OnceDone, "")
			w.call(t, name, api.Once{}).want(api.OnceDone, "")
		}
	})
	runCase(t, "a partly undone command needs --retry", func(t *testing.T, w *fakeCluster) {
		w.write("shop")
		w.migrate(t, api.Once{}, "app", "shop")
		w.rollBack(t, "shop", 1)
		for _, name := range []string{"n1", "n2"} {
			w.call(t, name, api.Once{}).want(api.OnceFailed, "shop may lack changes")
		}
		w.migrate(t, api.Once{Retry: true})
		w.call(t, "n1", api.Once{}).want(api.OnceDone, "")
	})
	runCase(t, "the changes of a failed attempt count", func(t *testing.T, w *fakeCluster) {
		failed := w.call(t, "n1", api.Once{})
		w.write("app")
		failed.finish(1)
		w.migrate(t, api.Once{Retry: true}, "app")
		w.rollBack(t, "app", 2)
		w.call(t, "n1", api.Once{}).want(api.OnceFailed, "only in part")
		w.rollBack(t, "app", 1)
		w.call(t, "n1", api.Once{}).want(api.OnceRun, "running it again")
	})
	runCase(t, "every tenant must go back", func(t *testing.T, w *fakeCluster) {
		var tenants []string
		for i := range state.MaxTaskDatabases + 1 {
			tenants = append(tenants, fmt.Sprint("tenant", i))
			w.write(tenants[i])
		}
		w.migrate(t, api.Once{}, tenants...)
		for _, db := range tenants[1:] {
			w.rollBack(t, db, 1)
		}
		w.call(t, "n1", api.Once{}).want(api.OnceFailed, "and 59 more may lack changes")
		w.rollBack(t, tenants[0], 1)
		w.call(t, "n1", api.Once{}).want(api.OnceRun, "")
	})
}

// A command that the archive shows as begun is not repeated, even if the restored databases look unchanged.
func TestOnceAfterDisasterRecovery(t *testing.T) {
	runCase(t, "unfinished", func(t *testing.T, lost *fakeCluster) {
		lost.call(t, "n1", api.Once{}).want(api.OnceRun, "")
		history := lost.State().TaskHistory().Restored(map[string]state.Position{"app": {Epoch: 1, TXID: 1}}, nil, false)
		w := newFakeCluster(t, "n1")
		w.must(t, state.Command{RestoreTasks: &history})
		w.promote(t, "n1")
		w.write("app")
		w.call(t, "n1", api.Once{}).want(api.OnceFailed, "does not show that it finished")
		w.migrate(t, api.Once{Retry: true})
	})
}

func TestOnceWithoutQuorum(t *testing.T) {
	runCase(t, "only a finished release starts", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, api.Once{ID: "undone"}, "app")
		w.rollBack(t, "app", 1)
		w.migrate(t, api.Once{}, "app")
		w.call(t, "n2", api.Once{}).want(api.OnceDone, "")
		w.isolated = "n2"
		delete(w.locals, "n2")
		finished, undone, next := w.call(t, "n2", api.Once{}), w.call(t, "n2", api.Once{ID: "undone"}), w.call(t, "n2", api.Once{ID: "v2"})
		finished.want(api.OnceWaiting, "no primary") // the cluster may know of a later rollback
		time.Sleep(electionWait + time.Second)
		finished.want(api.OnceDone, "already run on n1")
		undone.want(api.OnceWaiting, "no primary")
		next.want(api.OnceWaiting, "no primary")
	})
}

func TestEveryDeploy(t *testing.T) {
	in := func(dir string) api.Once { return api.Once{EveryDeploy: true, Dir: dir} }
	runCase(t, "new directory, old directory, restart-app and rollback", func(t *testing.T, w *fakeCluster) {
		for i, dir := range []string{"/v1", "/v2", "/v1"} {
			if i == 2 { // only a deploy returns to an old directory
				w.restartApp()
			}
			w.migrate(t, in(dir), "app")
			w.call(t, "n1", in(dir)).want(api.OnceDone, "")
		}
		w.restartApp()
		w.call(t, "n2", in("/v1")).want(api.OnceDone, "")
		w.call(t, "n1", api.Once{Dir: "/v3"}).want(api.OnceDone, "") // without the flag
		w.migrate(t, in("/v1"))
		w.call(t, "n1", in("/v1")).want(api.OnceDone, "")
		w.rollBack(t, "app", 3) // undoes only the third run
		w.migrate(t, in("/v1"), "app")
	})
	for _, root := range []string{"", "/elsewhere"} {
		runCase(t, "a follower waits for the primary in "+root+"/v2", func(t *testing.T, w *fakeCluster) {
			w.migrate(t, in("/v1"))
			w.call(t, "n2", in(root+"/v1")).want(api.OnceDone, "")
			w.call(t, "n3", in(root+"/v1")).want(api.OnceDone, "")
			early := w.call(t, "n2", in(root+"/v2"))
			early.want(api.OnceWaiting, "the working directory has changed")
			w.migrate(t, in("/v2"))
			early.want(api.OnceDone, "")
			for _, dir := range []string{"/v1", "/v2", "/v1"} {
				w.call(t, "n3", in(root+dir)).want(api.OnceDone, "")
			}
		})
	}
	runCase(t, "a run in an earlier directory does not cover a follower's new one", func(t *testing.T, w *fakeCluster) {
		for _, dir := range []string{"/v1", "/v2", "/v1"} {
			w.restartApp()
			w.migrate(t, in(dir))
			w.call(t, "n2", in(dir)).want(api.OnceDone, "")
		}
		w.restartApp()
		w.migrate(t, in("/v1"))
		early := w.call(t, "n2", in("/v3"))
		early.want(api.OnceWaiting, "the working directory has changed")
		w.migrate(t, in("/v3"))
		early.want(api.OnceDone, "")
	})
	runCase(t, "a failed deploy leaves the previous release usable", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, in("/v1"))
		failed := w.call(t, "n1", in("/v2"))
		w.write("app")
		failed.finish(1)
		w.call(t, "n2", in("/v1")).want(api.OnceDone, "")
		w.call(t, "n2", in("/v2")).want(api.OnceWaiting, "")
		w.migrate(t, in("/v2")) // --retry is implied
	})
}

func TestChecksumWarnings(t *testing.T) {
	runCase(t, "no file, or a new directory", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, api.Once{Dir: "/v1"})
		for _, c := range []struct {
			node string
			req  api.Once
			want string
		}{
			{"n1", api.Once{Dir: "/v1", Checksum: true, Files: 1}, "never repeat, pass --id v1"},
			{"n2", api.Once{Dir: "/elsewhere", Checksum: true, Files: 1}, "a change to any file"},
			{"n1", api.Once{Dir: "/v2"}, ""},
			{"n1", api.Once{Dir: "/v2", Checksum: true, Files: 1}, "unchanged in the new directory /v2"},
			{"n1", api.Once{Dir: "/v1", Checksum: true}, "covers no file"},
			{"n1", api.Once{ID: "new", Dir: "/v1", Checksum: true}, "covers no file"},
			{"n2", api.Once{Dir: "/v1", Checksum: true, EveryDeploy: true}, ""},
		} {
			got := w.call(t, c.node, c.req).last().Warning
			if !strings.Contains(got, c.want) || strings.Contains(got, "--every-deploy") != (c.want != "") {
				t.Errorf("%+v on %s: warning %q, want %q", c.req, c.node, got, c.want)
			}
		}
	})
}
