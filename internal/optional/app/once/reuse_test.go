package once

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func (w *fakeCluster) ModifiedSince(dir string, since time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.modified[dir].After(since)
}

// modify changes a file in a release directory.
func (w *fakeCluster) modify(dir string) {
	time.Sleep(time.Second)
	w.mu.Lock()
	w.modified[dir] = time.Now()
	w.mu.Unlock()
	time.Sleep(time.Second)
}

// The checksum misses the migrations in all of these cases.
func TestReusedDirectoryIsNoEarlierRelease(t *testing.T) {
	blue := api.Once{ID: "a", Dir: "/blue", Command: "migrate", Checksum: true, EveryDeploy: true, UnderExec: true}
	green := blue
	green.Dir = "/green"
	withPath := func(r api.Once) api.Once {
		r.ID, r.Digest, r.Command = r.Dir, r.Dir, r.Dir+"/migrate"
		return r
	}
	for name, c := range map[string]struct{ blue, green api.Once }{
		"same command": {blue, green}, "path in the command": {withPath(blue), withPath(green)},
	} {
		start := func(t *testing.T, w *fakeCluster) {
			w.migrate(t, c.blue, "app")
			w.modify("/blue") // by the running application
			next := w.deploy(t, "n1", c.green, false)
			w.write("app")
			next.finish(0)
		}
		runCase(t, name+": a new release fails until it is fixed", func(t *testing.T, w *fakeCluster) {
			start(t, w)
			w.modify("/blue")
			for range 2 {
				w.deploy(t, "n1", c.blue, false).finish(1)
				retry := w.call(t, "n1", c.blue)
				retry.want(api.OnceRun, "")
				retry.finish(1)
				w.deploy(t, "n1", c.green, true).finish(0) // The deploy restores the previous release.
			}
			w.deploy(t, "n1", c.blue, false).finish(0)
		})
		runCase(t, name+": a new release migrates without restart-app", func(t *testing.T, w *fakeCluster) {
			start(t, w)
			w.modify("/blue")
			for range 2 {
				w.migrateFails(t, c.blue)
			}
		})
		runCase(t, name+": an unchanged directory may fail, also after the node's restart", func(t *testing.T, w *fakeCluster) {
			start(t, w)
			delete(w.locals, "n1")
			for range 2 {
				w.deploy(t, "n1", c.blue, true).finish(1)
				w.modify("/blue")
				w.call(t, "n1", c.blue).want(api.OnceDone, "")
			}
			w.modify("/green")
			w.deploy(t, "n1", c.green, false).finish(0)
			w.modify("/blue")
			w.deploy(t, "n1", c.blue, false)
		})
	}
	runCase(t, "another command's success does not vouch for the directory", func(t *testing.T, w *fakeCluster) {
		deploy := func(r api.Once) {
			seed := r
			seed.ID, seed.Digest, seed.Command = "seed", "seed", "seed"
			w.deploy(t, "n1", seed, false).finish(0)
			w.deploy(t, "n1", r, false).finish(0)
		}
		deploy(blue)
		deploy(green)
		w.modify("/blue")
		deploy(blue)
	})
	runCase(t, "an update in place fails on a new primary with another path", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, blue, "app")
		w.call(t, "n2", green).want(api.OnceDone, "")
		w.promote(t, "n2")
		w.modify("/green")
		w.deploy(t, "n2", green, false).finish(1)
		w.call(t, "n2", green).want(api.OnceRun, "")
	})
	runCase(t, "a host restarts its release after an upgrade of lsnode", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, blue, "app")
		w.migrateFails(t, green)
		w.locals["n1"].file.Uses["a"] = use{Dirs: []string{"/blue"}, Newest: "/blue"}
		w.call(t, "n1", blue).want(api.OnceDone, "")
	})
}

// migrateFails checks that a request on n1 runs its command, and lets the command fail.
func (w *fakeCluster) migrateFails(t *testing.T, req api.Once) {
	t.Helper()
	c := w.call(t, "n1", req)
	c.want(api.OnceRun, "")
	c.finish(1)
}

func TestModifiedSince(t *testing.T) {
	write := func(path string) error { return os.WriteFile(path, []byte("x"), 0o644) }
	for name, c := range map[string]struct {
		change func(dir string) error
		want   bool
	}{
		"nothing":    {func(string) error { return nil }, false},
		"a log":      {func(dir string) error { return write(dir + "/log/app.log") }, false},
		"a new file": {func(dir string) error { return write(dir + "/drizzle/2.sql") }, true},
		"a removal":  {func(dir string) error { return os.Remove(dir + "/drizzle/1.sql") }, true},
		"no release": {os.RemoveAll, true},
		"an old modification time": {func(dir string) error {
			return os.Chtimes(dir+"/drizzle/1.sql", time.Time{}, time.Unix(1, 0))
		}, true},
	} {
		dir, clock := t.TempDir(), filepath.Join(t.TempDir(), "clock")
		fileTime := func() time.Time { // File times are coarser than time.Now.
			var st syscall.Stat_t
			testenv.Must(t, write(clock))
			testenv.Must(t, syscall.Stat(clock, &st))
			return time.Unix(st.Ctim.Unix())
		}
		testenv.Must(t, os.Mkdir(dir+"/log", 0o755))
		testenv.Must(t, os.Mkdir(dir+"/drizzle", 0o755))
		testenv.Must(t, write(dir+"/drizzle/1.sql"))
		since := fileTime()
		testenv.Eventually(t, "the file time advances", func() bool { return fileTime().After(since) })
		testenv.Must(t, c.change(dir))
		if got := ModifiedSince(dir, since); got != c.want {
			t.Errorf("%s: modified %t, want %t", name, got, c.want)
		}
	}
}
