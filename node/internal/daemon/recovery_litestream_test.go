package daemon

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// addLitestream03 stores a snapshot under a key of Litestream 0.3.
func (k *testArchive) addLitestream03() {
	const key = "generations/3f9a1c0be27d4856/snapshots/00000000.snapshot.lz4"
	testenv.Must(k.t, k.store.Put(k.t.Context(), key, store.Bytes([]byte("x")), nil))
}

func TestBootstrapRefusesLitestream03Replica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.addLitestream03()
		err := tryBootstrap(t, k.config())
		if err == nil || !strings.Contains(err.Error(), "Litestream 0.3") {
			t.Fatalf("bootstrap: %v, want an error that names Litestream 0.3", err)
		}
		if strings.Contains(err.Error(), "--skip-database") {
			t.Errorf("the error advises skipping the replica: %v", err)
		}
		if _, err := owner.Read(t.Context(), k.store); !errors.Is(err, owner.ErrNone) {
			t.Errorf("owner.Read() = %v, want %v", err, owner.ErrNone)
		}
	})
}

func TestBootstrapAcceptsSkippedLitestream03Replica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.addLitestream03()
		cfg := k.config()
		cfg.Adopt = true
		cfg.SkipDatabases = []string{"generations"}
		testenv.Must(t, tryBootstrap(t, cfg))
	})
}

func TestBootstrapWarnsOfLitestream03BesideItsArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
		k.addLitestream03()
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		testenv.Must(t, err)
		defer log.Close()
		cfg := k.config()
		cfg.Listen, cfg.HTTP = "127.0.0.1:0", "127.0.0.1:0"
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		n := startWith(t, cfg)
		n.waitFor("a term as primary", func() bool { return n.metric(`lsnode_database_state{database="app",state="primary"}`) == 1 })
		dbtest.WantRows(t, cfg.Databases[0].Path, "1")
		n.stop()
		text, err := os.ReadFile(log.Name())
		testenv.Must(t, err)
		if !strings.Contains(string(text), "Litestream 0.3") {
			t.Errorf("the log does not mention Litestream 0.3:\n%s", text)
		}
	})
}

func TestBootstrapRefusesLitestream05ReplicaWithoutDatabaseFile(t *testing.T) {
	t.Parallel()
	for name, level := range map[string]string{"object store": "0009", "directory": "ltx/9"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			testenv.Must(t, k.store.Put(t.Context(), level+"/0000000000000001-0000000000000001.ltx", store.Bytes([]byte("x")), nil))
			cfg := k.config()
			if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), "Litestream 0.5") {
				t.Fatalf("bootstrap: %v, want an error that names Litestream 0.5", err)
			}
			if _, err := owner.Read(t.Context(), k.store); !errors.Is(err, owner.ErrNone) {
				t.Errorf("owner.Read() = %v, want %v", err, owner.ErrNone)
			}
			dbtest.CreateTable(t, cfg.Databases[0].Path)
			testenv.Must(t, tryBootstrap(t, cfg))
		})
	}
}
