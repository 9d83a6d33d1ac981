package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// testArchive is a directory archive, together with the ID and token of a cluster that is not running.
type testArchive struct {
	t       *testing.T
	dir     string
	store   store.Store
	cluster string
	token   secure.Token
}

// newTestArchive creates an empty archive without an owner.
func newTestArchive(t *testing.T) *testArchive {
	t.Helper()
	k := &testArchive{t: t, dir: filepath.Join(t.TempDir(), "archive"), cluster: identity.NewID(), token: secure.NewToken()}
	testenv.Must(t, os.Mkdir(k.dir, 0o755))
	var err error
	k.store, err = dir.New(k.dir, nil)
	testenv.Must(t, err)
	return k
}

// claim makes k.cluster the owner of the archive.
func (k *testArchive) claim() {
	k.t.Helper()
	testenv.Must(k.t, owner.Claim(k.t.Context(), k.store, k.cluster, k.token.ArchiveKey()))
}

// addEpoch writes the manifest that starts an epoch's directory in the archive. The manifest names no
// preceding epoch.
func (k *testArchive) addEpoch(name string, epoch walstream.Epoch) layout.Folder {
	k.t.Helper()
	f := layout.EpochFolder(name, epoch, true)
	text, err := layout.Epoch{Version: layout.Version, Cluster: k.cluster, Database: name, Epoch: epoch, Created: time.Now(), PageSize: 4096}.Encode()
	testenv.Must(k.t, err)
	testenv.Must(k.t, k.store.Put(k.t.Context(), f.Manifest(), store.Bytes(text), layout.ManifestMeta("n9", name+".sqlite3")))
	return f
}

// addSnapshot creates a test database, runs the given SQL on it, and archives it as a snapshot at the given
// epoch and TXID.
func (k *testArchive) addSnapshot(name string, epoch walstream.Epoch, txid walstream.TXID, sql string) walstream.Position {
	k.t.Helper()
	path := filepath.Join(k.t.TempDir(), "content.db")
	dbtest.CreateTable(k.t, path)
	dbtest.SQLite(k.t, path, sql)
	pages, sums := dbtest.Content(k.t, path)
	at := walstream.Position{Epoch: epoch, TXID: txid, Checksum: sums.Checksum()}
	file, err := archivetest.Snapshot(k.t.Context(), k.t.TempDir(), ltxfile.Header{
		PageSize: sums.PageSize(), Commit: sums.PageCount(), Min: 1, Max: txid, Time: time.UnixMilli(1e12),
	}, func(no uint32, dst []byte) error {
		_, err := pages.ReadAt(dst, int64(no-1)*int64(len(dst)))
		if err == nil && no == 1 {
			sqlitefile.Normalise(dst)
		}
		return err
	})
	testenv.Must(k.t, err)
	defer file.Close()
	meta := layout.Contents{Epoch: epoch, Post: at.Checksum, Time: time.UnixMilli(1e12), Sum: file.Sum}.Meta()
	key := k.addEpoch(name, epoch).Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: txid})
	testenv.Must(k.t, k.store.Put(k.t.Context(), key, file, meta))
	return at
}

// config returns the configuration of a new node that uses the archive.
func (k *testArchive) config() Config {
	home := k.t.TempDir()
	return Config{
		Name: "n1", DataDir: filepath.Join(home, "data"), Archive: "file://" + k.dir, Token: k.token.Reveal(),
		Databases: []Database{{Name: "app", Path: filepath.Join(home, "app.db")}},
	}
}

// tryBootstrap opens a node, runs only the bootstrap step that checks the archive and restores from it, and
// closes the node.
func tryBootstrap(t *testing.T, cfg Config) error {
	t.Helper()
	cfg.Listen, cfg.HTTP, cfg.Logger = "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.NewTextHandler(io.Discard, nil))
	cfg, err := cfg.WithDefaults()
	testenv.Must(t, err)
	n, err := open(virtualtest.Context(t), cfg, nil)
	testenv.Must(t, err)
	_, err = archiving.NewBootstrap(n.archives(), n.databases).Origin(virtualtest.Context(t))
	testenv.Must(t, n.close())
	return err
}

// wantPrimary starts a node, waits until it is primary, and checks that the database has the given rows and
// is writable.
func (k *testArchive) wantPrimary(cfg Config, name, path, rows string) *testNode {
	k.t.Helper()
	n := start(k.t, cfg)
	n.waitFor("a term as primary", func() bool { return n.metric(`lsnode_database_state{database="`+name+`",state="primary"}`) == 1 })
	dbtest.WantRows(k.t, path, rows)
	dbtest.WantOutput(k.t, dbtest.SQLite(k.t, path, "INSERT INTO t VALUES(99); DELETE FROM t WHERE a=99; SELECT changes()"), "1")
	return n
}

// A node that has only the archive and the token restores the cluster. The restored cluster has the same ID and
// uses higher epochs. Transaction IDs continue where the archive ends. A database with a configured path is
// restored there, and any other goes to the default location.
func TestBootstrapFromArchive(t *testing.T) { virtualtest.Run(t, testBootstrapFromArchive) }

func testBootstrapFromArchive(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	k.addSnapshot("other", 3, 4, "INSERT INTO t VALUES(5)")
	k.addEpoch("begun", 12) // an epoch whose primary died before archiving any data
	cfg := k.config()
	n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
	n.waitFor("other", func() bool { return n.metric(`lsnode_database_state{database="other",state="primary"}`) == 1 })
	dbtest.WantRows(t, cfg.ReplicaPath("other", "other.sqlite3"), "5")
	status := n.get("/v1/status")
	if !strings.Contains(status, `"cluster":"`+k.cluster+`"`) {
		t.Errorf("it is not cluster %s: %s", k.cluster, status)
	}
	n.waitFor("commits after the 9th", func() bool { return n.metric(`lsnode_database_txid{database="app"}`) == 11 })
	if epoch := n.metric("lsnode_epoch"); epoch <= 1_000_000 {
		t.Errorf("epoch %v", epoch)
	}
	if scans := n.metric(`lsnode_scans_total{database="app"}`); scans != 0 {
		t.Errorf("the restored file was compared %v times", scans)
	}
	n.stop()
	k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2").stop()
}

// The next start completes a bootstrap that was interrupted during or after the restore, and removes the
// temporary files.
func TestBootstrapResumes(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, cut := range map[string]func(t *testing.T, cfg Config){
		"when all was restored": func(*testing.T, Config) {},
		"when what was fetched was still there": func(t *testing.T, cfg Config) {
			testenv.Must(t, os.MkdirAll(filepath.Join(cfg.DataDir, "state", "app", "archive", "1"), 0o700))
		},
		"when the file was there and the log had nothing": func(t *testing.T, cfg Config) {
			testenv.Must(t, os.RemoveAll(filepath.Join(cfg.DataDir, "log")))
		},
		"when the file was being made": func(t *testing.T, cfg Config) {
			testenv.Must(t, os.RemoveAll(filepath.Join(cfg.DataDir, "log")))
			path := cfg.Databases[0].Path
			testenv.Must(t, os.Rename(path, filepath.Join(filepath.Dir(path), ".lsnode-new-app.db-123")))
			dbtest.Run(t, "sh", "-c", "rm -f "+path+"*")
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			k.claim()
			k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
			cfg := k.config()
			testenv.Must(t, tryBootstrap(t, cfg))
			cut(t, cfg)
			k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
			if left, _ := filepath.Glob(filepath.Join(filepath.Dir(cfg.Databases[0].Path), ".lsnode-*")); len(left) > 0 {
				t.Errorf("left %v", left)
			}
			if _, err := os.Stat(filepath.Join(cfg.DataDir, "state", "app", "archive")); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("what was fetched is still there: %v", err)
			}
		})
	}
}

// If a file exists at the path where a database is to be restored, the bootstrap fails without touching the
// file. With Config.Replace, the bootstrap renames the file and succeeds.
func TestBootstrapFileInTheWay(t *testing.T) {
	t.Parallel()
	for name, make := range map[string]func(t *testing.T, path string){
		"database": func(t *testing.T, path string) {
			dbtest.CreateTable(t, path)
			dbtest.SQLite(t, path, "INSERT INTO t VALUES(77)")
		},
		"letter": func(t *testing.T, path string) { testenv.Must(t, os.WriteFile(path, []byte("Dear Sir"), 0o600)) },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			k.claim()
			k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
			cfg := k.config()
			path := cfg.Databases[0].Path
			make(t, path)
			before, err := os.ReadFile(path)
			testenv.Must(t, err)
			if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), "up to commit 9") || !strings.Contains(err.Error(), "--replace") {
				t.Errorf("begun with %v", err)
			}
			if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
				t.Errorf("the file has changed: %v", err)
			}
			cfg.Replace = true
			k.wantPrimary(cfg, "app", path, "1 2")
			aside, err := filepath.Glob(path + ".replaced-*")
			testenv.Must(t, err)
			if len(aside) == 0 {
				t.Fatal("it was not put aside")
			}
			if after, err := os.ReadFile(aside[0]); err != nil || string(after) != string(before) {
				t.Errorf("what was put aside has changed: %v", err)
			}
		})
	}
}

// A bootstrap fails if the archive belongs to a cluster with a different token. Nothing is restored, and the
// archive's owner is unchanged. With Config.Adopt, a new cluster takes over the archive.
func TestBootstrapForeignArchive(t *testing.T) { virtualtest.Run(t, testBootstrapForeignArchive) }

func testBootstrapForeignArchive(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	cfg := k.config()
	for _, token := range []string{"", secure.NewToken().Reveal()} {
		cfg.Token = token
		var foreign *owner.ForeignError
		if err := tryBootstrap(t, cfg); !errors.As(err, &foreign) || foreign.Cluster != k.cluster {
			t.Errorf("with token %q: %v", token, err)
		}
		if _, err := os.Stat(cfg.Databases[0].Path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("with token %q a database was restored: %v", token, err)
		}
		if o, err := owner.Read(t.Context(), k.store); err != nil || !o.ProvedBy(k.token.ArchiveKey()) {
			t.Errorf("with token %q the archive has become that of %+v, %v", token, o, err)
		}
	}
	cfg.Token, cfg.Adopt = "", true
	n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
	o, err := owner.Read(t.Context(), k.store)
	testenv.Must(t, err)
	if o.Cluster == k.cluster || !strings.Contains(n.get("/v1/status"), `"cluster":"`+o.Cluster+`"`) {
		t.Errorf("the archive is of %s, which was that of %s: %s", o.Cluster, k.cluster, n.get("/v1/status"))
	}
}

// If a node crashes right after taking over another cluster's archive with Config.Adopt, the new cluster still
// owns the archive at the next start. That start does not need Config.Adopt.
func TestBootstrapAdoptedThenCrashed(t *testing.T) {
	virtualtest.Run(t, testBootstrapAdoptedThenCrashed)
}

func testBootstrapAdoptedThenCrashed(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	at := k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	cfg := k.config()
	cfg.Token, cfg.Adopt = "", true
	testenv.Must(t, tryBootstrap(t, cfg))
	adopted, err := owner.Read(t.Context(), k.store)
	testenv.Must(t, err)
	cfg.Adopt = false
	n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
	if !strings.Contains(n.get("/v1/status"), `"cluster":"`+adopted.Cluster+`"`) || adopted.Cluster == k.cluster {
		t.Errorf("not %s, that has adopted what %s had: %s", adopted.Cluster, k.cluster, n.get("/v1/status"))
	}
	_ = at
}

// A new cluster becomes the owner of an empty archive immediately. If the archive contains databases but
// records no owner, the bootstrap requires Config.Adopt.
func TestBootstrapUnownedArchive(t *testing.T) { virtualtest.Run(t, testBootstrapUnownedArchive) }

func testBootstrapUnownedArchive(t *testing.T) {
	k := newTestArchive(t)
	cfg := k.config()
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "")
	o, err := owner.Read(t.Context(), k.store)
	testenv.Must(t, err)
	if !o.ProvedBy(k.token.ArchiveKey()) || !strings.Contains(n.get("/v1/status"), `"cluster":"`+o.Cluster+`"`) {
		t.Errorf("the archive is of %s: %s", o.Cluster, n.get("/v1/status"))
	}
	n.stop()

	k = newTestArchive(t)
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	cfg = k.config()
	if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), "--adopt-archive") {
		t.Errorf("begun with %v", err)
	}
	if _, err := owner.Read(t.Context(), k.store); !errors.Is(err, owner.ErrNone) {
		t.Errorf("its owner: %v", err)
	}
	cfg.Adopt = true
	k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1 2")
}

// A damaged archive causes an error that names the damaged object. Neither the database file nor the
// cluster is created.
func TestBootstrapDamagedArchive(t *testing.T) { virtualtest.Run(t, testBootstrapDamagedArchive) }

func testBootstrapDamagedArchive(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	segments, err := filepath.Glob(filepath.Join(k.dir, "app", "*", "ltx", "9", "*.ltx"))
	testenv.Must(t, err)
	if len(segments) != 1 {
		t.Fatalf("segments %v", segments)
	}
	f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
	testenv.Must(t, err)
	_, err = f.WriteAt([]byte{0xff}, 200)
	testenv.Must(t, errors.Join(err, f.Close()))
	cfg := k.config()
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), dbtest.Soon)
	defer cancel()
	cfg.Listen, cfg.HTTP, cfg.Logger = "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.DiscardHandler)
	if err := Run(ctx, cfg); err == nil || !strings.Contains(err.Error(), filepath.Base(segments[0])) {
		t.Errorf("ended with %v, which does not name %s", err, segments[0])
	}
	if left, err := filepath.Glob(filepath.Join(filepath.Dir(cfg.Databases[0].Path), "*")); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
	if id, err := identity.Load(cfg.DataDir); err != nil || id.Cluster() != "" {
		t.Errorf("cluster %s was begun, %v", id.Cluster(), err)
	}
}

// A host that joins directly after a recovery restores its replica from the archive, and spares the new primary.
func TestJoinAfterRecoverySeedsFromArchive(t *testing.T) {
	virtualtest.Run(t, testJoinAfterRecoverySeedsFromArchive)
}

func testJoinAfterRecoverySeedsFromArchive(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1),(2)")
	n1, cfg := start(t, k.config()), k.config()
	n1.waitFor("a term as primary", func() bool { return n1.state("app") == api.StatePrimary })
	cfg.Name, cfg.Peers = "n2", []string{n1.peer()}
	n2 := start(t, cfg)
	n2.waitFor("the replica", func() bool { return n2.state("app") == api.StateStreaming })
	dbtest.WantRows(t, cfg.Databases[0].Path, "1 2")
	if pages := n1.metric(`lsnode_served_pages_total{database="app"}`); pages != 0 {
		t.Errorf("the primary served %v pages", pages)
	}
}
