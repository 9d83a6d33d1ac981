package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// salvageScript returns the manual's commands that salvage a malformed database with .dump, for files in the current directory.
func salvageScript(t *testing.T) string {
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	testenv.Must(t, err)
	blocks := strings.Split(string(page), "```")
	var script strings.Builder
	for _, part := range []string{"'.backup copy.db'", "'.dump ", "sqlite3 -bail recovered.db"} {
		i := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, part) })
		if i < 0 {
			t.Fatalf("the manual has no command with %s", part)
		}
		script.WriteString(blocks[i])
	}
	return strings.NewReplacer("/srv/app/", "../", "/srv/", "").Replace(script.String())
}

func TestSalvageRecipeKeepsSettingsOrLeavesNoFile(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	// The damage frees a leaf page that table t still uses.
	const malformed = `PRAGMA encoding='UTF-16le'; PRAGMA page_size=8192; PRAGMA user_version=42; PRAGMA application_id=-7;
		PRAGMA journal_mode=WAL; CREATE TABLE t(id INTEGER PRIMARY KEY, v);
		INSERT INTO t SELECT value, randomblob(100) FROM generate_series(1, 2000);
		CREATE TABLE plain(v); INSERT INTO plain(rowid, v) VALUES(9, 'kept');
		PRAGMA secure_delete=1; PRAGMA writable_schema=ON;
		INSERT INTO sqlite_schema VALUES('table', 'z', 'z', 10, 'CREATE TABLE z(v)'); PRAGMA writable_schema=RESET; DROP TABLE z;`
	const unknownCollation = `PRAGMA writable_schema=ON;
		UPDATE sqlite_schema SET sql = 'CREATE TABLE plain(v COLLATE own)' WHERE name = 'plain'`
	run := func(dir string, command ...string) string {
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command[0], err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}

	dir := t.TempDir()
	run(dir, "sqlite3", "app.db", malformed)
	run(dir, "sh", "-c", salvageScript(t))
	got := run(dir, "sqlite3", "app.db", ".restore salvage/recovered.db", `PRAGMA quick_check; PRAGMA encoding; PRAGMA page_size;
		PRAGMA user_version; PRAGMA application_id; SELECT rowid, v FROM plain; SELECT count(*) BETWEEN 1900 AND 1999 FROM t`)
	if want := "ok UTF-16le 8192 42 -7 9|kept 1"; got != want {
		t.Errorf("the loaded database has %q, want %q", got, want)
	}

	dir = t.TempDir()
	run(dir, "sqlite3", "app.db", malformed+unknownCollation)
	out := run(dir, "sh", "-c", salvageScript(t))
	if _, err := os.Stat(filepath.Join(dir, "salvage/recovered.db")); err == nil || !strings.Contains(out, "no such collation") {
		t.Errorf("with an unknown collation, the recipe printed %q, and the file's error is %v; want no file", out, err)
	}
}
