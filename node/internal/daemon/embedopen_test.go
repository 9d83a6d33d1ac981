package daemon

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func openPool(n *testNode, name string, options ...string) *sql.DB {
	n.t.Helper()
	db, err := asRunning(n).Open(expiringIn(n.t, time.Minute), name, options...)
	testenv.Must(n.t, err)
	n.t.Cleanup(func() { _ = db.Close() })
	return db
}

func wrappedPool(t *testing.T, path string, wait func(context.Context) error) *sql.DB {
	db := sql.OpenDB(connector{sqldriver.Wrap(&sqlite3.SQLiteDriver{}, wait), path + "?_journal_mode=WAL"})
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func execInPool(db *sql.DB, statements string) error {
	_, err := db.Exec(statements)
	return err
}

// insertInTransaction reads before it writes, as most transactions do.
func insertInTransaction(db *sql.DB) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.Exec("SELECT * FROM t; INSERT INTO t VALUES(1)"); err != nil {
		return err
	}
	return tx.Commit()
}

func TestOpenCreatesOnThePrimaryAndWaitsOnAFollower(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		first := emptyHost(t, "n1", secure.NewToken().Reveal())
		first.Databases = []Database{{Name: "app", Path: filepath.Join(t.TempDir(), "a?b#c %41.db")}}
		n1 := start(t, first)
		testenv.Must(t, asRunning(n1).Ready(expiringIn(t, time.Minute)))
		second := emptyHost(t, "n2", first.Token, n1.peer())
		n2 := start(t, second)
		for _, name := range []string{"app", "tenant"} {
			_, err := asRunning(n2).Open(expiringIn(t, 3*time.Second), name)
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("Open(%s) = %v on a follower without a replica, want a timeout", name, err)
			}
			db := openPool(n1, name, "_foreign_keys=on&_auto_vacuum=full", "_busy_timeout=700")
			testenv.Must(t, execInPool(db, "CREATE TABLE t(x)"))
			const settings = `SELECT concat_ws(' ', journal_mode, timeout, foreign_keys, auto_vacuum)
				FROM pragma_journal_mode, pragma_busy_timeout, pragma_foreign_keys, pragma_auto_vacuum`
			replica := openPool(n2, name)
			n2.waitFor("the table", func() bool { return execInPool(replica, "SELECT * FROM t") == nil })
			for pool, want := range map[*sql.DB]string{db: "wal 700 1 1", replica: "wal 5000 0 1"} {
				var got string
				if err := pool.QueryRow(settings).Scan(&got); err != nil || got != want {
					t.Errorf("%s has the settings %q (%v), want %q", name, got, err, want)
				}
			}
		}
	})
}

// optionValues returns the values with which to test an option of Open. path is an existing file.
func optionValues(key, path string) []string {
	if values, restricted := permittedValues[key]; restricted {
		return values
	}
	switch key {
	case "_auto_vacuum", "_vacuum":
		return []string{"none", "full", "incremental"}
	case "_auth":
		return []string{"1&_auth_user=admin&_auth_pass=secret"}
	case "_auth_crypt":
		return []string{"sha256"}
	case "_loc":
		return []string{"auto"}
	case "_mutex":
		return []string{"no", "full"}
	case "_txlock":
		return []string{"deferred", "immediate", "exclusive"}
	case "modeof":
		return []string{path}
	}
	return []string{"0", "1"}
}

func TestEveryOptionWorksOnAFollowerAndAfterItsPromotion(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		follower := w.others(w.primary())[0]
		// The option _auto_vacuum writes only to a file that has that feature.
		testenv.Must(t, execInPool(openPool(w.primary().testNode, "app"), "PRAGMA auto_vacuum = full; VACUUM; CREATE TABLE vacuumed(x)"))
		replica := openPool(follower.testNode, "app")
		follower.waitFor("the table", func() bool { return execInPool(replica, "SELECT * FROM vacuumed") == nil })
		pools := map[string]*sql.DB{}
		for _, key := range slices.AppendSeq(slices.Clone(otherParams), maps.Keys(permittedValues)) {
			for _, value := range optionValues(key, follower.path) {
				option := key + "=" + value
				db, err := asRunning(follower.testNode).Open(expiringIn(t, time.Minute), "app", option)
				if err != nil {
					t.Errorf("Open(%s) on a follower: %v", option, err)
					continue
				}
				defer db.Close()
				if err := db.QueryRow("SELECT count(*) FROM t").Scan(new(int)); err != nil {
					t.Errorf("a read with %s on a follower: %v", option, err)
				}
				pools[option] = db
			}
		}
		testenv.Succeeds(t, "a switchover", func() error { return w.primary().node.Load().Switchover(t.Context(), follower.cfg.Name) })
		follower.waitFor("its term", func() bool { return w.primary() == follower })
		for option, db := range pools {
			readOnly := option == "mode=ro" || option == "_query_only=1"
			if err := insertInTransaction(db); (err != nil) != readOnly {
				t.Errorf("a write with %s after the promotion returned %v, want failure = %t", option, err, readOnly)
			}
		}
	})
}

func TestAutoVacuumOptionChangesAnExistingDatabase(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := start(t, emptyHost(t, "n1", ""))
		testenv.Must(t, execInPool(openPool(n, "app", "_auto_vacuum=full"), "CREATE TABLE t(x)"))
		const incremental = 2
		var mode int
		testenv.Must(t, openPool(n, "app", "_auto_vacuum=incremental").QueryRow("PRAGMA auto_vacuum").Scan(&mode))
		if mode != incremental {
			t.Errorf("auto_vacuum = %d, want %d", mode, incremental)
		}
	})
}

func TestWrappedPoolOpensNoProbeUntilThePromotion(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		follower := w.others(w.primary())[0]
		writer := openPool(w.primary().testNode, "app")
		opens := 0
		counting := &sqlite3.SQLiteDriver{ConnectHook: func(*sqlite3.SQLiteConn) error { opens++; return nil }}
		db := sql.OpenDB(connector{sqldriver.Wrap(counting, nil), follower.path})
		defer db.Close()
		for i := range 5 {
			testenv.Must(t, execInPool(writer, fmt.Sprintf("CREATE TABLE t%d(x)", i)))
			follower.waitFor("the table", func() bool { return execInPool(db, fmt.Sprintf("SELECT * FROM t%d", i)) == nil })
		}
		if opens != 1 {
			t.Errorf("opened %d connections on a busy follower, want 1", opens)
		}

		testenv.Succeeds(t, "a switchover", func() error { return w.primary().node.Load().Switchover(t.Context(), follower.cfg.Name) })
		follower.waitFor("its term", func() bool { return w.primary() == follower })
		pinned, err := db.Conn(t.Context())
		testenv.Must(t, err)
		defer pinned.Close()
		_, err = pinned.ExecContext(t.Context(), "INSERT INTO t VALUES(1)")
		testenv.Must(t, err)
	})
}

func TestOpenRejectsUnknownNamesAndHarmfulOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := emptyHost(t, "n1", "")
		tenants := asRunning(start(t, cfg))
		plain := emptyHost(t, "n1", "")
		plain.DBDir = ""
		for r, names := range map[*Running][]string{tenants: {"", "../x", ".hidden", "a b"}, asRunning(start(t, plain)): {"shop"}} {
			for _, name := range names {
				if _, err := r.Open(expiringIn(t, time.Minute), name); !errors.Is(err, api.ErrUnknownDatabase) {
					t.Errorf("Open(%q) = %v, want %v", name, err, api.ErrUnknownDatabase)
				}
			}
		}
		for _, option := range []string{"_journal=DELETE", "_journal_mode=", "mode=memory", "cache=shared", "_fk=maybe", "%",
			"foreign_keys=on", "_pragma=foreign_keys(1)"} {
			for _, name := range []string{"app", "absent"} {
				if _, err := tenants.Open(expiringIn(t, time.Minute), name, option); err == nil || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Open(%s, %q) = %v, want a rejection", name, option, err)
				}
			}
		}
		if files, err := os.ReadDir(cfg.DBDir); err != nil || len(files) > 0 {
			t.Errorf("the rejected calls have left %v (%v)", files, err)
		}
	})
}

func TestOpenCreatesNoTenantDuringASwitchover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t, func(c *Config) { c.DBDir = virtualtest.TempDir(t) })
		old := w.primary()
		n, target := old.node.Load(), w.others(old)[0].node.Load()
		running := asRunning(old.testNode)
		var attempts atomic.Int32
		target.onLastWord(func(context.Context) {
			attempts.Add(1)
			if _, err := running.Open(expiringIn(t, 10*time.Millisecond), "late"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Open() = %v, want a timeout", err)
			}
		})
		testenv.Must(t, n.Switchover(t.Context(), target.cfg.Name))
		if files, err := os.ReadDir(old.cfg.DBDir); err != nil || len(files) > 0 || attempts.Load() == 0 {
			t.Errorf("after %d attempts, the former primary has the files %v (%v), want none", attempts.Load(), files, err)
		}
	})
}

func TestOnlyOpenRecreatesADeletedTenant(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := emptyHost(t, "n1", "")
		cfg.Databases = nil
		n := start(t, cfg)
		old := openPool(n, "shop")
		old.SetMaxIdleConns(0)
		testenv.Must(t, execInPool(old, "CREATE TABLE t(x)"))
		_, err := n.node.Load().registrar.Delete(t.Context(), "shop")
		testenv.Must(t, err)
		n.waitFor("the removal", func() bool { return confirm.FileID(filepath.Join(cfg.DBDir, "shop.db")) == "" })
		if err := old.Ping(); err == nil {
			t.Error("the deleted database's pool has connected")
		}
		testenv.Must(t, execInPool(openPool(n, "shop"), "CREATE TABLE t(x)"))
	})
}

func TestPoolsWriteAfterEachPromotion(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		pools := map[*trioNode][]*sql.DB{}
		for _, n := range w.nodes {
			pools[n] = []*sql.DB{openPool(n.testNode, "app"), openPool(n.testNode, "app", "_txlock=immediate"), wrappedPool(t, n.path, nil)}
		}
		for round := 1; round <= 4; round++ {
			next := w.nodes[round%3]
			for _, db := range pools[next] {
				if err := insertInTransaction(db); err == nil || !strings.Contains(err.Error(), "readonly database") {
					t.Fatalf("a transaction on a follower returned %v, want the read-only error", err)
				}
				_, err := db.Exec("VACUUM INTO ?", filepath.Join(t.TempDir(), "copy.db"))
				testenv.Must(t, err)
			}
			testenv.Succeeds(t, "a switchover", func() error { return w.primary().node.Load().Switchover(t.Context(), next.cfg.Name) })
			next.waitFor("its term", func() bool { return w.primary() == next })
			for _, db := range pools[next] {
				testenv.Must(t, insertInTransaction(db))
			}
			w.waitStable()
		}
	})
}

func TestPoolReportsACommitWithoutAQuorum(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		n := w.primary()
		n.stopMayFail = true
		tx, err := openPool(n.testNode, "app").Begin()
		testenv.Must(t, err)
		_, err = tx.Exec("INSERT INTO t VALUES(1)")
		testenv.Must(t, err)
		for _, other := range w.others(n) {
			other.stop()
		}
		err = tx.Commit()
		if _, unconfirmed := errors.AsType[*sqldriver.Unconfirmed](err); !unconfirmed {
			t.Errorf("Commit() = %v, want Unconfirmed", err)
		}
	})
}

func TestPoolFollowsAReplacedFile(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := emptyHost(t, "n1", "")
		path := cfg.Databases[0].Path
		n := start(t, cfg)
		db := openPool(n, "app")
		testenv.Must(t, execInPool(db, "CREATE TABLE t(x)"))
		pinned, err := db.Conn(t.Context())
		testenv.Must(t, err)
		defer pinned.Close()
		_, err = db.Exec("VACUUM INTO ?", path+".compact")
		testenv.Must(t, errors.Join(err, os.Rename(path+".compact", path)))
		time.Sleep(5 * time.Second) // The node notices the new file.
		testenv.Succeeds(t, "a sync", func() error { _, err := asRunning(n).Sync(t.Context(), "app"); return err })

		if _, err := pinned.ExecContext(t.Context(), "INSERT INTO t VALUES('old file')"); err == nil {
			t.Error("a commit to the old file was confirmed")
		}
		testenv.Must(t, execInPool(db, "INSERT INTO t VALUES('new file')"))
		var rows string
		if err := wrappedPool(t, path, nil).QueryRow("SELECT group_concat(x) FROM t").Scan(&rows); err != nil || rows != "new file" {
			t.Errorf("the database has %q (%v), want only the confirmed row", rows, err)
		}
	})
}

// The callback syncs only the database app.
func TestCommitToAnotherDatabaseIsSynced(t *testing.T) {
	for name, callback := range map[string]func(*testNode) func(context.Context) error{
		"HTTP": func(n *testNode) func(context.Context) error {
			syncer := (&api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http}).Syncer("app", time.Minute)
			n.t.Cleanup(func() { _ = syncer.Close() })
			return func(ctx context.Context) error { _, err := syncer.Sync(ctx); return err }
		},
		"embedded": func(n *testNode) func(context.Context) error {
			return func(ctx context.Context) error { _, err := asRunning(n).Sync(ctx, "app"); return err }
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			cfg := emptyHost(t, "n1", "")
			jobs := filepath.Join(t.TempDir(), "queue.sqlite")
			cfg.Databases, cfg.DBDirNested = append(cfg.Databases, Database{Name: "jobs", Path: jobs}), true
			testenv.Must(t, os.Mkdir(filepath.Join(cfg.DBDir, "acme"), 0o755))
			n := start(t, cfg)
			openPool(n, "app")
			wait := callback(n)
			for name, path := range map[string]string{
				"jobs":      jobs,
				"shop":      filepath.Join(cfg.DBDir, "shop.db"),
				"acme--app": filepath.Join(cfg.DBDir, "acme", "app.db"),
			} {
				db := wrappedPool(t, path, wait)
				for _, statement := range []string{"CREATE TABLE t(x)", "INSERT INTO t VALUES(1)"} {
					testenv.Must(t, execInPool(db, statement))
					d := n.node.Load().databases.Known(name)
					if d == nil {
						t.Fatalf("%s is unknown after its commit", name)
					}
					last, err := d.Flush(t.Context())
					testenv.Must(t, err)
					if synced := d.LastSync.Load(); synced == nil || *synced != last {
						t.Errorf("%s is synced up to %v, want %v", name, synced, last)
					}
				}
			}
			// A local file is not the database of the same name.
			shop := n.node.Load().databases.Known("shop")
			shop.LastSync.Store(nil)
			testenv.Must(t, execInPool(wrappedPool(t, filepath.Join(t.TempDir(), "shop.db"), wait), "CREATE TABLE t(x)"))
			if shop.LastSync.Load() != nil {
				t.Error("a commit to a local file has synced a tenant")
			}

			// Only the connection's database was read-only between the commit and its sync, so it may have lost the commit.
			lapseAndWait := func(ctx context.Context) error {
				time.Sleep(time.Second)
				n.node.Load().databases.Known("jobs").Handover.ClosedAt.Store(dbfile.Clock())
				return wait(ctx)
			}
			err := execInPool(wrappedPool(t, jobs, lapseAndWait), "INSERT INTO t VALUES(2)")
			if _, unconfirmed := errors.AsType[*sqldriver.Unconfirmed](err); !unconfirmed {
				t.Errorf("a commit before a lapse of its database returned %v, want Unconfirmed", err)
			}
		})
	}
}
