package daemon

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recoverIntoDataDir recovers a database with row 1 without its --db, and adds row 2. It returns the configuration with
// that flag, and the file's path in the data directory.
func (k *testArchive) recoverIntoDataDir() (cfg Config, former string) {
	k.t.Helper()
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
	cfg = k.config()
	former = filepath.Join(cfg.DataDir, "db", "app.sqlite3")
	unnamed, named := cfg, cfg
	unnamed.Databases, named.Databases = nil, []Database{{Name: "app", Path: former}}
	n := start(k.t, unnamed)
	k.archiveRow(n, named, 2)
	n.stop()
	return cfg, former
}

func (r *testNode) awaitRefusal() {
	r.t.Helper()
	r.waitFor("a refusal", func() bool {
		db := r.database("app")
		return db.State == api.StateRefused && db.ErrorCode == api.CodeNeedsOperator && strings.Contains(db.Error, "--replace")
	})
	if r.node.Load().readiness.Ready() == nil {
		r.t.Error("the node is ready")
	}
}

func TestNamingThePathMovesTheDatabase(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	// $1 is the new path, and $2 the former one.
	for name, c := range map[string]struct {
		script, rows string
		replace      bool
	}{
		"no file":           {script: `true`, rows: "1 2"},
		"empty file":        {script: `: >$1`, rows: "1 2"},
		"no rows":           {script: `sqlite3 $1 'CREATE TABLE t(a)'`, rows: "1 2"},
		"another page size": {script: `sqlite3 $1 'PRAGMA page_size=1024; CREATE TABLE t(a)'`, rows: "1 2"},
		"copy":              {script: `cp $2 $1`, rows: "1 2"},
		"moved by hand":     {script: `mv $2 $1`, rows: "1 2"},
		"rows":              {script: `sqlite3 $1 'CREATE TABLE t(a); INSERT INTO t VALUES(77)'`, rows: "1 2", replace: true},
		"unlogged commit":   {script: `sqlite3 $2 'INSERT INTO t VALUES(3)'; sqlite3 $1 'CREATE TABLE t(a)'`, rows: "1 2 3"},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			cfg, former := k.recoverIntoDataDir()
			path := cfg.Databases[0].Path
			dbtest.Run(t, "sh", "-ec", c.script, "sh", path, former)
			cfg.Replace = c.replace
			n := k.wantPrimary(cfg, "app", path, c.rows)
			k.archiveRow(n, cfg, 4)
			if warning := n.database("app").Warning; warning != "" && c.rows == "1 2" {
				t.Errorf("warning = %q", warning)
			}
			if _, err := os.Stat(former); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the former file remains: %v", err)
			}
			n.stop()
			k.wantPrimary(cfg, "app", path, c.rows+" 4")
		})
	}
}

func TestNamingThePathRefusesAFileWithRows(t *testing.T) {
	t.Parallel()
	for _, choice := range []string{"keep the database", "keep the file", "remove the flag"} {
		virtualtest.RunSub(t, choice, func(t *testing.T) {
			k := newTestArchive(t)
			cfg, former := k.recoverIntoDataDir()
			path := cfg.Databases[0].Path
			dbtest.SQLite(t, path, "CREATE TABLE t(a); INSERT INTO t VALUES(77)")
			before := dbtest.Run(t, "cksum", path)
			n := start(t, cfg)
			n.awaitRefusal()
			n.stopMayFail = true // it cannot tell whether the archive has all commits
			n.stop()
			dbtest.WantOutput(t, dbtest.Run(t, "cksum", path), before)

			rows, unwanted := "1 2", path
			switch choice {
			case "remove the flag":
				cfg.Databases = nil
				k.wantPrimary(cfg, "app", former, rows)
				return
			case "keep the file":
				rows, unwanted = "77", former
			}
			n = start(t, cfg)
			n.awaitRefusal()
			testenv.Must(t, os.Rename(unwanted, unwanted+".saved"))
			k.archiveRow(n, cfg, 99)
			dbtest.WantRows(t, path, rows+" 99")
		})
	}
}

// The node chooses the first path. The application then creates its own file at the path that the changed flags select.
func TestChangedFlagsDoNotReplaceAPlacedDatabase(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, c := range map[string]struct{ dirBefore, dirAfter, named bool }{
		"from --db-dir to --db":               {dirBefore: true, dirAfter: true, named: true},
		"--db instead of --db-dir":            {dirBefore: true, named: true},
		"from the data directory to --db-dir": {dirAfter: true},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			k.claim()
			k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
			before, tenants := k.config(), t.TempDir()
			after := before
			former, path := filepath.Join(before.DataDir, "db", "app.sqlite3"), before.Databases[0].Path
			if before.Databases = nil; c.dirBefore {
				before.DBDir, former = tenants, filepath.Join(tenants, "app.sqlite3")
			}
			if c.dirAfter {
				after.DBDir = tenants
			}
			if !c.named {
				after.Databases, path = nil, filepath.Join(tenants, "app.sqlite3")
			}
			k.wantPrimary(before, "app", former, "1").stop()
			dbtest.SQLite(t, path, "CREATE TABLE t(a); INSERT INTO t VALUES(77)")

			var n *testNode
			for range 2 { // the refusal outlasts a restart
				n = start(t, after)
				n.awaitRefusal()
				if refusals := n.node.Load().registry.Refusals(); len(refusals) > 0 {
					t.Errorf("the status advises renaming a file: %v", refusals)
				}
				n.stopMayFail = true // it cannot tell whether the archive has all commits
				n.stop()
			}
			dbtest.SQLite(t, path, "DELETE FROM t")
			n = k.wantPrimary(after, "app", path, "1")
			k.archiveRow(n, Config{Databases: []Database{{Name: "app", Path: path}}}, 2)
			_, err := os.Stat(former)
			if remains, want := err == nil, c.dirBefore && !c.dirAfter; remains != want {
				t.Errorf("the former file remains = %t, want %t", remains, want)
			}
			n.stop()
			k.wantPrimary(after, "app", path, "1 2")
		})
	}
}

func TestCopiedDataDirectoryLeavesTheOriginalDatabaseAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		cfg, original := k.recoverIntoDataDir()
		copied := filepath.Join(t.TempDir(), "copy")
		dbtest.Run(t, "cp", "-a", cfg.DataDir, copied)
		dbtest.SQLite(t, original, "INSERT INTO t VALUES(3)")
		path := filepath.Join(copied, "db", "app.sqlite3")
		cfg.DataDir, cfg.Databases = copied, []Database{{Name: "app", Path: path}}
		k.wantPrimary(cfg, "app", path, "1 2 3").stop()
		dbtest.SQLite(t, original, "INSERT INTO t VALUES(4)")
		dbtest.WantRows(t, original, "1 2 3 4")

		// The node neither repeats the move, nor returns to the original without the flag.
		k.wantPrimary(cfg, "app", path, "1 2 3").stop()
		cfg.Databases = nil
		dbtest.WantOutput(t, k.wantPrimary(cfg, "app", path, "1 2 3").database("app").Path, path)
	})
}

func TestNamingThePathAcceptsATenantsOwnFile(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"mv", "cp"} {
		virtualtest.RunSub(t, command, func(t *testing.T) {
			k := newTestArchive(t)
			named := k.config()
			named.DBDir = t.TempDir()
			unnamed, own, path := named, filepath.Join(named.DBDir, "app.sqlite3"), named.Databases[0].Path
			unnamed.Databases = nil
			dbtest.SQLite(t, own, "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
			k.wantPrimary(unnamed, "app", own, "1").stop()
			dbtest.SQLite(t, own, "PRAGMA wal_checkpoint(TRUNCATE)")
			dbtest.Run(t, command, own, path)
			dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
			k.archiveRow(k.wantPrimary(named, "app", path, "1 2"), named, 3)
			if _, err := os.Stat(own); command == "cp" && err != nil {
				t.Errorf("the tenant's file is gone: %v", err)
			}
		})
	}
}

func TestNamingThePathFillsAnOpenFileOnAFollower(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n1, original := startPrimary(t, dir)
		dbtest.SQLite(t, original, "INSERT INTO t VALUES(1)")
		n2 := startNonvoter(t, dir, n1)
		n2.waitFor("the replica", func() bool {
			return dbtest.TrySQLite(filepath.Join(dir, "n2", "db", "app.db"), "SELECT a FROM t") == "1"
		})
		n2.stop()

		path := filepath.Join(t.TempDir(), "app.db")
		application := dbtest.NewApplication(t, path)
		application.Run("CREATE TABLE t(a); INSERT INTO t VALUES(77);")
		n2 = start(t, Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Nonvoter: true, Databases: []Database{{Name: "app", Path: path}}})
		n2.awaitRefusal()
		dbtest.WantOutput(t, application.Run("DELETE FROM t;"), "")
		dbtest.SQLite(t, original, "INSERT INTO t VALUES(2)")
		n2.waitFor("replication", func() bool { return n2.database("app").State == api.StateStreaming })
		n2.waitFor("the rows", func() bool { return application.Run("SELECT group_concat(a) FROM t;") == "1,2" })
		if db := n2.database("app"); db.Quarantined != 0 {
			t.Errorf("%d commits are in quarantine", db.Quarantined)
		}
	})
}

func TestRepeatedRecoveryIgnoresItsDownloadInTheDataDirectory(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
		cfg := k.config()
		unnamed := cfg
		unnamed.Databases = nil
		testenv.Must(t, tryBootstrap(t, unnamed)) // as if the first start crashed
		k.addSnapshot("app", 8, 10, "INSERT INTO t VALUES(1),(2)")
		k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
	})
}
