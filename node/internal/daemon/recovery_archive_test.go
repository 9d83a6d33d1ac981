package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A file that "lsnode restore" wrote stays in place if it is the newest state, and is replaced if it is an earlier one.
func TestBootstrapAcceptsRestoredFile(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]bool{"newest": false, "earlier": true} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			k.claim()
			k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
			cfg, rows := k.config(), "1"
			path := cfg.Databases[0].Path
			plan, err := restore.NewSource(k.store, "app").Plan(t.Context(), restore.Target{})
			testenv.Must(t, err)
			_, err = restore.File(t.Context(), k.store, plan, path, restore.FileOptions{})
			testenv.Must(t, err)
			dbtest.WantRows(t, path, rows)
			if later {
				k.runOnce(k.config(), 2)
				rows = "1 2"
			}
			before, err := os.Stat(path)
			testenv.Must(t, err)
			testenv.Must(t, tryBootstrap(t, cfg)) // as if the first start crashed
			k.archiveRow(k.wantPrimary(cfg, "app", path, rows), cfg, 3)
			if after, err := os.Stat(path); err != nil || os.SameFile(before, after) == later {
				t.Errorf("the file was kept: %v, %v", later, err)
			}
		})
	}
}

// A download of an earlier attempt is replaced if the archive has advanced, and kept if the archive lacks it.
func TestRepeatedBootstrapComparesDownload(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k, older := newTestArchive(t), newTestArchive(t)
		older.cluster, older.token = k.cluster, k.token
		for _, a := range []*testArchive{k, older} {
			a.claim()
		}
		k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
		older.addSnapshot("app", 7, 8, "INSERT INTO t VALUES(0)")
		cfg := k.config()
		testenv.Must(t, tryBootstrap(t, cfg))
		wrong := cfg
		wrong.Archive = older.config().Archive
		if err := tryBootstrap(t, wrong); err == nil || !strings.Contains(err.Error(), "--replace") {
			t.Errorf("bootstrap from an older archive: %v", err)
		}
		k.addSnapshot("app", 8, 10, "INSERT INTO t VALUES(1),(2)")
		k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
	})
}

// A file that has changed since an earlier attempt neither replaces the archived state nor is deleted.
func TestRepeatedBootstrapRefusesChangedFile(t *testing.T) {
	t.Parallel()
	for name, advanced := range map[string]bool{"same archive": false, "advanced archive": true} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k, other := newTestArchive(t), newTestArchive(t)
			k.claim()
			k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
			cfg := k.config()
			path := cfg.Databases[0].Path
			testenv.Must(t, tryBootstrap(t, cfg))

			other.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(5)")
			plan, err := restore.NewSource(other.store, "app").Plan(t.Context(), restore.Target{})
			testenv.Must(t, err)
			_, err = restore.File(t.Context(), other.store, plan, path+".other", restore.FileOptions{})
			testenv.Must(t, err)
			content, err := os.ReadFile(path + ".other")
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(path, content, 0o600)) // in place, so the state file still matches

			rows := "1"
			if advanced {
				k.addSnapshot("app", 8, 10, "INSERT INTO t VALUES(1),(2)")
				rows = "1 2"
			}
			if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), "--replace") {
				t.Fatalf("bootstrap over a changed file: %v", err)
			}
			dbtest.WantRows(t, path, "5")
			cfg.Replace = true
			k.wantPrimary(cfg, "app", path, rows)
		})
	}
}

func TestBootstrapRefusesDatabaseURL(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
		cfg := k.config()
		root := cfg.Archive
		cfg.Archive += "/app"
		if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), "pass --archive '"+root+"'") {
			t.Errorf("bootstrap: %v", err)
		}
		if _, err := os.Stat(filepath.Join(k.dir, "app", "cluster.json")); err == nil {
			t.Error("the database's directory was claimed")
		}
	})
}

// An archive without a backup is free once its cluster is gone. A start with a token reports that it found no backup.
func TestArchiveWithoutBackupIsFreeOnceItsClusterIsGone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFumble(t, nil)
		first, second, a := f.servers[1], f.servers[2], f.archives[0]
		second.cfg.Name, second.cluster.token = first.cfg.Name, "" // loopback addresses count only under the same name
		f.start(first, a, false)
		first.life.await("a claim", func() bool { o, _ := owner.Read(t.Context(), a); return o.Epoch > 0 })
		if log := first.logText(); !strings.Contains(log, "NO BACKUP FOUND") || !strings.Contains(log, "archive=s3://bucket/real") {
			first.life.fail("no warning")
		}
		f.start(second, a, false)
		if second.awaitExit(); !strings.Contains(second.logText(), "may still be running; if that cluster is gone, pass --adopt-archive") {
			second.life.fail("no refusal beside a running cluster")
		}
		first.crash(false)
		first.awaitExit()
		f.start(second, a, false)
		second.life.await("a primary", func() bool { return second.life.primary != nil })
	})
}

// A recovery fails instead of guessing if any one read fails, and notices commits that arrive during its download.
func TestRecoveryDiscardsNoError(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFumble(t, nil)
		old, spare, a := f.servers[0], f.servers[1], f.archives[0]
		f.start(old, a, false)
		old.life.await("a backup", func() bool { return old.life.checkArchive(f.app) != nil })
		old.terminate()
		old.awaitExit()
		a.newest = old.life.checkArchive(f.app)
		a.Inject(store.Fault{Kind: store.KindGet, Key: "app/*/epoch.json", Skip: 1, Times: 1, Err: errors.New("SlowDown")})
		f.start(spare, a, false)
		if spare.awaitExit(); !strings.Contains(spare.logText(), "read its file name from") {
			spare.life.fail("the recovery ignored an error")
		}

		f.start(spare, a, false) // first, because its audit also downloads
		a.Inject(store.Fault{Kind: store.KindGet, Key: "app/*/0009/*", Times: 1, Delay: 5 * time.Second})
		spare.life.await("a download", func() bool { return strings.Contains(spare.logText(), "restoring a database") })
		testenv.Must(t, a.Put(t.Context(), "app/0000000000000001/0000/00000000000000f0-00000000000000f0.ltx", store.Bytes(nil), nil))
		if spare.awaitExit(); !strings.Contains(spare.logText(), "during the recovery") {
			spare.life.fail("the recovery ignored a new commit")
		}
	})
}

// Without conditional writes, a primary that still trusts its last ownership check deletes nothing after a takeover.
func TestDeletionRereadsOwnerWithoutConditionalWrites(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFumble(t, nil)
		s, a := f.servers[0], f.archives[0]
		a.name += "?conditional-writes=false"
		f.start(s, a, false)
		s.life.await("a backup", func() bool { return s.life.checkArchive(f.app) != nil })
		var st store.Store
		undo, err := s.node().archives().WrapStore(t.Context(), func(guarded store.Store) store.Store { st = guarded; return guarded })
		testenv.Must(t, err)
		undo()
		testenv.Must(t, st.Delete(t.Context(), "absent"))
		o, err := owner.Read(t.Context(), a)
		testenv.Must(t, err)
		testenv.Must(t, owner.Adopt(t.Context(), a, o, "other", []byte("key")))
		if err := st.Delete(t.Context(), a.Keys()...); !errors.Is(err, owner.ErrOutlived) || s.life.checkArchive(f.app) == nil {
			t.Errorf("deletion: %v", err)
		}
	})
}
