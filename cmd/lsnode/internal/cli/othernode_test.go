//go:build linux && cgo

package cli

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// runningNode is a single node that serves the database app, which has rows.
type runningNode struct {
	data, db string
	client   *api.Client
	stop     func()
}

func startRunningNode(t *testing.T) runningNode {
	dir := t.TempDir()
	n := runningNode{data: filepath.Join(dir, "data"), db: filepath.Join(dir, "app.db")}
	mustSQL(t, n.db, "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES('original')")
	cmd, _ := startProgram(t, "run", "--data-dir", n.data, "--db", n.db, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	await(t, "become ready", func(ctx context.Context) (err error) {
		if n.client, err = api.LocalClient(n.data); err != nil {
			return err
		}
		return n.client.Ready(ctx)
	})
	n.stop = func() {
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func mustSQL(t *testing.T, path, sql string) {
	t.Helper()
	if out, err := sqlite(t, path, sql); err != nil {
		t.Fatal(out, err)
	}
}

func TestDefaultDataDirRefusesDatabaseOfAnotherNode(t *testing.T) {
	t.Parallel()
	first := startRunningNode(t)
	first.stop()
	check := func(a *app, args string, refused bool) {
		t.Helper()
		_, parsed, err := a.parse(strings.Fields(args))
		if err == nil {
			_, err = parsed.node(a)
		}
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "--data-dir "+first.data) {
			t.Errorf("%s: %v", args, err)
		}
	}
	otherUser := func() *app { return hostApp(t, filepath.Join(t.TempDir(), "lsnode"), t.TempDir()) }

	// The system's data directory is found by its own state, which earlier versions have too.
	if found := hostApp(t, first.data, "").dataDirsThatRecord(node.Database{Name: "app", Path: first.db}); len(found) != 1 {
		t.Errorf("the file is recorded in %q", found)
	}
	another := filepath.Join(t.TempDir(), "app.db")
	mustSQL(t, another, "CREATE TABLE t(x)")
	if found := hostApp(t, first.data, "").dataDirsThatRecord(node.Database{Name: "app", Path: another}); found != nil {
		t.Errorf("another file is recorded in %q", found)
	}

	// Without --db, the token identifies the node.
	elsewhere := node.Config{DataDir: t.TempDir(), Token: secure.NewToken().Reveal()}
	if err := hostApp(t, first.data, "").checkNoOtherNode(elsewhere); err != nil {
		t.Errorf("join another cluster: %v", err)
	}
	elsewhere.Token = strings.TrimSpace(readFile(t, filepath.Join(first.data, secure.TokenFile)))
	if err := hostApp(t, first.data, "").checkNoOtherNode(elsewhere); err == nil || !strings.Contains(err.Error(), first.data) {
		t.Errorf("join the same cluster: %v", err)
	}

	if err := unix.Setxattr(filepath.Dir(first.db), "user.probe", nil, 0); err != nil {
		t.Skipf("the file system has no extended attributes: %v", err)
	}
	check(otherUser(), "run --db "+first.db, true)
	check(otherUser(), "join --peers a --db other="+first.db, true)
	check(otherUser(), "run --db "+another, false)
	check(otherUser(), "run --db "+first.db+" --data-dir "+t.TempDir(), false)
	check(hostApp(t, first.data, t.TempDir()), "run --db "+first.db, false)
	tenants := t.TempDir()
	pathowner.Set(pathowner.AllOf(tenants), first.data)
	check(otherUser(), "run --db-dir "+tenants, true)
	tenant := filepath.Join(tenants, "acme.db")
	mustSQL(t, tenant, "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
	release := releaseCmd{Path: []string{first.db, tenant}, jsonFlag: jsonFlag{JSON: true}}
	if err := release.Run(&app{ctx: t.Context(), out: new(bytes.Buffer)}); err != nil {
		t.Fatal(err)
	}
	check(otherUser(), "run --db "+first.db, false)
	check(otherUser(), "run --db-dir "+tenants, false)
	pathowner.Set(first.db, first.data)
	if err := os.RemoveAll(first.data); err != nil {
		t.Fatal(err)
	}
	check(otherUser(), "run --db "+first.db, false)
}
