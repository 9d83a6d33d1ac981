//go:build linux && cgo

package setup

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The check of setup predicts whether a joining node refuses a file, and the wait ends when the node does.
func TestSetupFindsRefusedFile(t *testing.T) {
	t.Parallel()
	s := resolved(t, "", "", Request{Token: node.NewToken()})
	dir := t.TempDir()
	original, firstData := filepath.Join(dir, "app.db"), filepath.Join(dir, "first")
	dbtest.SQLite(t, original, "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES('original')")
	first := startNode(t, node.Config{Name: "n1", DataDir: firstData, Token: s.token, Databases: []node.Database{{Path: original}}})
	testenv.Succeeds(t, "the first sync", func() error {
		_, err := first.Sync(t.Context(), "app")
		return err
	})
	peer := first.Status(t.Context()).Nodes[0].Address
	foreign, rowless, copied := filepath.Join(dir, "foreign.db"), filepath.Join(dir, "rowless.db"), filepath.Join(dir, "copy.db")
	dbtest.SQLite(t, foreign, "CREATE TABLE t(x); INSERT INTO t VALUES('default settings')")
	dbtest.SQLite(t, rowless, "CREATE TABLE t(x)")
	dbtest.Run(t, "cp", original, copied) // opening the file in this process would release the node's locks
	content := dbtest.Run(t, "cksum", foreign)
	joining := func(name, path string) node.Config {
		return node.Config{DataDir: filepath.Join(dir, "data"), Peers: []string{peer}, Databases: []node.Database{{Name: name, Path: path}}}
	}
	replacing := joining("app", foreign)
	replacing.Replace = true
	for _, cfg := range []node.Config{joining("app", rowless), joining("app", copied), joining("app", foreign+".missing"),
		joining("new", foreign), replacing} {
		if err := s.checkExistingFiles(t.Context(), cfg); err != nil {
			t.Errorf("%v: %v", cfg.Databases, err)
		}
	}
	cfg := joining("app", foreign)
	if err := s.checkExistingFiles(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), foreign) {
		t.Errorf("the check of a foreign file: %v", err)
	}
	if dbtest.Run(t, "cksum", foreign) != content {
		t.Error("the check has changed the file")
	}

	cfg.Name = "n2"
	cfg.Token = s.token
	startNode(t, cfg)
	testenv.Succeeds(t, "the refusal", func() error {
		if err := s.finalRefusal(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), foreign) {
			return errors.Join(errors.New("no final refusal"), err)
		}
		return nil
	})

	// Only the node that refuses a file restarts for --replace.
	for dataDir, want := range map[string]int{firstData: 0, cfg.DataDir: 1} {
		v := resolved(t, "token-file: "+serviceToken+"\ndata-dir: "+dataDir, "", Request{Settings: set("replace", "true")})
		if got, err := v.changedSettings(t.Context()); len(got) != want || err != nil {
			t.Errorf("--replace changes %v in %s: %v", got, dataDir, err)
		}
	}
}
