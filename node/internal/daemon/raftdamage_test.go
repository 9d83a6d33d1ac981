package daemon

// These tests follow the steps for a damaged Raft log in docs/troubleshooting.md.

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// damageRaftLog shortens the Raft log of a stopped node, checks that the node names the file, and moves its data
// directory away.
func damageRaftLog(t *testing.T, cfg Config, size int64) {
	t.Helper()
	path := filepath.Join(cfg.DataDir, "raft", "raft.db")
	testenv.Must(t, os.Truncate(path, size))
	wantFailedStart(t, cfg, path+" is damaged")
	testenv.Must(t, os.Rename(cfg.DataDir, cfg.DataDir+".damaged"))
}

func wantFailedStart(t *testing.T, cfg Config, want string) {
	t.Helper()
	cfg.Listen, cfg.HTTP, cfg.Logger = "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), 10*time.Minute)
	defer cancel()
	if err := Run(ctx, cfg); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("Run() = %v, want %q", err, want)
	}
}

func TestOnlyHostKeepsItsDatabaseAfterRaftLogDamage(t *testing.T) {
	virtualtest.RunSub(t, "without an archive", func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		cfg.Archive = ""
		path := cfg.Databases[0].Path
		dbtest.CreateTable(t, path)
		k.wantPrimary(cfg, "app", path, "").stop()
		dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
		damageRaftLog(t, cfg, 0)
		k.wantPrimary(cfg, "app", path, "1")
	})
	virtualtest.RunSub(t, "the archive has every commit", func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		path := cfg.Databases[0].Path
		dbtest.CreateTable(t, path)
		k.runOnce(cfg, 1)
		damageRaftLog(t, cfg, 8192)
		k.archiveRow(k.wantPrimary(cfg, "app", path, "1"), cfg, 2)
	})
	virtualtest.RunSub(t, "the database is newer than the archive", func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		path, saved := cfg.Databases[0].Path, filepath.Join(t.TempDir(), "saved.db")
		dbtest.CreateTable(t, path)
		k.runOnce(cfg, 1)
		dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
		damageRaftLog(t, cfg, 0)
		wantFailedStart(t, cfg, "differs from the archive")
		dbtest.SQLite(t, path, "VACUUM INTO '"+saved+"'")
		dbtest.Run(t, "sh", "-c", `mv "$0"* "$1"`, path, t.TempDir())
		n := k.wantPrimary(cfg, "app", path, "1")
		dbtest.Run(t, "sqlite3", "-cmd", ".timeout 5000", path, ".restore "+saved)
		k.archiveRow(n, cfg, 3)
		dbtest.WantRows(t, path, "1 2 3")
	})
}

func TestHostRejoinsAfterRaftLogDamage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		damaged := w.primary()
		dbtest.SQLite(t, damaged.path, "INSERT INTO t VALUES(1)")
		damaged.stop()
		damaged.cfg.Token = w.token
		damageRaftLog(t, damaged.cfg, 0)
		dbtest.Run(t, "sh", "-c", `mv "$0"* "$1"`, damaged.path, t.TempDir())

		primary := w.primary(damaged)
		primary.waitFor("the removal, once the host counts as dead", func() bool {
			return w.client(primary).Remove(t.Context(), damaged.cfg.Name, time.Minute) == nil
		})
		damaged.cfg.Peers = []string{primary.peer()}
		w.restart(damaged)
		w.waitStable()
		if got := damaged.state("app"); got != api.StateStreaming {
			t.Errorf("the database is %s, want %s", got, api.StateStreaming)
		}
		dbtest.WantRows(t, damaged.path, "1")
	})
}
