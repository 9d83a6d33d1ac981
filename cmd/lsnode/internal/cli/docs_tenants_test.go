package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/dbname"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The commands in docs/tenants.md create, migrate, restore, delete and undelete a tenant, and leave another one alone.
func TestPageOfTenants(t *testing.T) {
	t.Parallel()
	all := pages(t)
	p := all[slices.IndexFunc(all, func(p page) bool { return p.path == "docs/tenants.md" })]
	checkTenantNames(t, p)
	testenv.Tool(t, "sqlite3")
	h := host{dir: t.TempDir()}
	acme, kim := h.mapPaths("/srv/tenants/acme/app.db"), h.mapPaths("/srv/tenants/kim@example.com/app.db")
	testenv.Must(t, os.Mkdir(h.mapPaths("/srv/tenants"), 0o755))
	startProgram(t, shellWords(h.mapPaths("run --name n1 --data-dir /var/lib/lsnode --db-dir /srv/tenants --db-dir-nested"+
		" --archive file:///mnt/backup/lsnode --listen 127.0.0.1:0 --http 127.0.0.1:0"))...)
	client := new(api.Client)
	archived := func(name string) {
		t.Helper()
		await(t, "archive "+name, func(ctx context.Context) (err error) {
			if client.Address, err = readAddress(h.mapPaths("/var/lib/lsnode")); err == nil {
				_, err = client.SyncArchived(ctx, name, dbtest.Soon)
			}
			return err
		})
	}
	blocks := slices.DeleteFunc(p.blocks, func(b block) bool { return b.lang != "bash" })
	if len(blocks) != 5 {
		t.Fatalf("the page has %d blocks of commands, want 5", len(blocks))
	}
	run := func(b block, replacements ...string) {
		t.Helper()
		b.lines = []string{strings.NewReplacer(replacements...).Replace(strings.Join(b.lines, "\n"))}
		if _, err := h.run(t, b); err != nil {
			t.Fatalf("%s, line %d: %v", p.path, b.line, err)
		}
	}
	query := func(path, sql, want string) {
		t.Helper()
		if got := dbtest.TrySQLite(path, sql); got != want {
			t.Fatalf("%s: %s: got %q, want %q", path, sql, got, want)
		}
	}

	run(blocks[0])
	run(blocks[0], "acme", "kim@example.com")
	archived("acme--app")
	archived("kim_40example.com---app")

	run(blocks[1])
	for _, path := range []string{acme, kim} {
		query(path, "INSERT INTO notes(title) VALUES('kept')", "")
	}
	archived("acme--app")
	before := time.Now().Add(time.Millisecond) // commit times have millisecond resolution
	await(t, "let the clock advance", func(context.Context) error {
		if time.Since(before) < 2*time.Millisecond {
			return fmt.Errorf("it is still %s", before)
		}
		return nil
	})
	query(acme, "DELETE FROM notes", "")
	query(kim, "UPDATE notes SET title = 'later'", "")
	archived("acme--app")

	run(blocks[2], "10m", before.Format(time.RFC3339Nano))
	query(filepath.Join(h.dir, "acme.db"), "SELECT title FROM notes", "kept")
	query(acme, "SELECT title FROM notes", "kept")

	run(blocks[3])
	if _, err := os.Stat(acme); !os.IsNotExist(err) {
		t.Fatalf("the deleted tenant's file: %v", err)
	}
	run(blocks[4])
	archived("acme--app")
	query(acme, "INSERT INTO notes(title) VALUES('new'); SELECT group_concat(title) FROM notes", "kept,new")
	query(kim, "SELECT title FROM notes", "later")
}

// checkTenantNames verifies the page's table of files and their database names.
func checkTenantNames(t *testing.T, p page) {
	rows := regexp.MustCompile("(?m)^\\| `(.+)\\.\\w+` \\| `(.+)` \\|$").FindAllStringSubmatch(p.prose, -1)
	if len(rows) == 0 {
		t.Error("the page has no table of names")
	}
	for _, row := range rows {
		if name, _, err := dbname.Encode(strings.Split(row[1], "/")); name != row[2] {
			t.Errorf("%s is named %q (%v), but the page says %q", row[1], name, err, row[2])
		}
	}
}
