package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/debiantest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// salvageScript returns the manual's commands that salvage a malformed database with .dump or .recover, for files in the
// current directory.
func salvageScript(t *testing.T, method string) string {
	page, err := os.ReadFile("../../../../docs/troubleshooting.md")
	testenv.Must(t, err)
	var commands []string
	for i, block := range strings.Split(string(page), "```") {
		if i%2 == 1 {
			commands = append(commands, block)
		}
	}
	var script strings.Builder
	for _, part := range []string{"'.backup copy.db'", method + " ", "sqlite3 -bail ", "'missing: '"} {
		i := slices.IndexFunc(commands, func(block string) bool { return strings.Contains(block, part) })
		if i < 0 {
			t.Fatalf("the manual has no command with %s", part)
		}
		script.WriteString(commands[i])
	}
	return strings.NewReplacer("/srv/app/", "../", "/srv/", "").Replace(script.String())
}

func TestSalvageRecipeKeepsSettingsOrLeavesNoFile(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	testSalvage(t, os.Getenv("PATH"), ".dump")
}

// Unlike Debian 12's shell, this one has a working .recover, and starts in defensive mode.
func TestSalvageRecipeWithShellOfDebian13(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "downloads Debian packages")
	testenv.Tool(t, "sqlite3")
	path := debiantest.SQLiteShell(t) + ":" + os.Getenv("PATH")
	for _, method := range []string{".recover", ".dump"} {
		t.Run(method, func(t *testing.T) { testSalvage(t, path, method) })
	}
}

// testSalvage runs the manual's recipe with the sqlite3 in the given PATH. The schema has the objects that a shell
// in defensive mode cannot rebuild.
func testSalvage(t *testing.T, path, method string) {
	// The damage frees a leaf page that table t still uses.
	const malformed = `PRAGMA encoding='UTF-16le'; PRAGMA page_size=8192; PRAGMA user_version=42; PRAGMA application_id=-7;
		PRAGMA journal_mode=WAL; CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v);
		INSERT INTO t SELECT value, randomblob(100) FROM generate_series(1, 2000);
		CREATE TABLE plain(v); INSERT INTO plain(rowid, v) VALUES(9, 'kept');
		CREATE VIRTUAL TABLE words USING fts5(v); INSERT INTO words VALUES('found'); ANALYZE;
		PRAGMA secure_delete=1; PRAGMA writable_schema=ON;
		INSERT INTO sqlite_schema VALUES('table', 'z', 'z', 10, 'CREATE TABLE z(v)'); PRAGMA writable_schema=RESET; DROP TABLE z;`
	const unknownCollation = `PRAGMA writable_schema=ON;
		UPDATE sqlite_schema SET sql = 'CREATE TABLE plain(v COLLATE own)' WHERE name = 'plain'`
	run := func(dir string, command ...string) string {
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+path) // only sh searches this PATH
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command[0], err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}

	dir := t.TempDir()
	run(dir, "sqlite3", "app.db", malformed)
	if out := run(dir, "sh", "-ec", salvageScript(t, method)); strings.Contains(out, "missing: ") {
		t.Errorf("the recipe printed %q, want no missing object", out)
	}
	got := run(dir, "sqlite3", "app.db", ".restore salvage/recovered.db", `PRAGMA quick_check; PRAGMA encoding; PRAGMA page_size;
		PRAGMA user_version; PRAGMA application_id; SELECT rowid, v FROM plain; SELECT count(*) BETWEEN 1900 AND 1999 FROM t;
		SELECT v FROM words('found'); SELECT seq FROM sqlite_sequence`)
	if want := "ok UTF-16le 8192 42 -7 9|kept 1 found 2000"; got != want {
		t.Errorf("the loaded database has %q, want %q", got, want)
	}

	dir = t.TempDir()
	run(dir, "sqlite3", "app.db", malformed+unknownCollation)
	out := run(dir, "sh", "-c", salvageScript(t, method)+"true") // the last step fails if there is no file
	if method == ".recover" {
		if !strings.Contains(out, "missing: plain") {
			t.Errorf("with an unknown collation, the recipe printed %q, want the table that .recover omits", out)
		}
		return
	}
	if _, err := os.Stat(filepath.Join(dir, "salvage/recovered.db")); err == nil || !strings.Contains(out, "no such collation") {
		t.Errorf("with an unknown collation, the recipe printed %q, and the file's error is %v; want no file", out, err)
	}
}
