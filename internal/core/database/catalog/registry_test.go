package catalog

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func registryAt(t *testing.T, cfg config.Config) *Registry {
	t.Helper()
	r, err := Open(cfg, noFileName)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func touch(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func mustScan(t *testing.T, r *Registry) {
	t.Helper()
	if err := r.Scan(); err != nil {
		t.Fatal(err)
	}
}

func TestWatchedDirectory(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	for _, name := range []string{
		"a.db", "b.sqlite", "c.sqlite3", "a.db-wal", "a.db-shm", "notes.txt", ".hidden.db", "UPPER.DB", "a.db.bak",
	} {
		touch(t, filepath.Join(dir, name))
	}
	if err := os.Mkdir(filepath.Join(dir, "folder.db"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(dir, "a.db"), filepath.Join(dir, "link.db")); err != nil {
		t.Fatal(err)
	}
	changed := r.Changed()
	mustScan(t, r)
	dbtest.Within(t, changed, "news of databases")
	want := map[string]string{"a": "a.db", "b": "b.sqlite", "c": "c.sqlite3"}
	got := r.Local()
	for name, file := range want {
		if got[name] != filepath.Join(dir, file) {
			t.Errorf("%s is %q", name, got[name])
		}
	}
	if refused := r.Refusals(); len(got) != len(want) || len(refused) != 1 || !strings.Contains(refused["link"], "symbolic link") {
		t.Errorf("took %v, refused %v", got, r.Refusals())
	}
	changed = r.Changed()
	mustScan(t, r)
	select {
	case <-changed:
		t.Error("news though there is nothing new")
	default:
	}
	touch(t, filepath.Join(dir, "later.db"))
	mustScan(t, r)
	dbtest.Within(t, changed, "news of a later database")
}

func TestTwoFilesOfOneName(t *testing.T) {
	dir := t.TempDir()
	flag := filepath.Join(t.TempDir(), "b.db")
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, Databases: []config.Database{
		{Name: "b", Path: flag}, {Name: "c", Path: filepath.Join(dir, "c.db")},
	}})
	for _, name := range []string{"a.db", "a.sqlite", "b.db", "c.db"} {
		touch(t, filepath.Join(dir, name))
	}
	mustScan(t, r)
	mustScan(t, r)
	got, refused := r.Local(), r.Refusals()
	if got["a"] != filepath.Join(dir, "a.db") || got["b"] != flag || got["c"] != filepath.Join(dir, "c.db") {
		t.Errorf("took %v", got)
	}
	for name, other := range map[string]string{"a": "a.sqlite", "b": "b.db"} {
		if why := refused[name]; !strings.Contains(why, filepath.Join(dir, other)) || !strings.Contains(why, "rename") {
			t.Errorf("%s: refused with %q", name, why)
		}
	}
	if len(refused) != 2 {
		t.Errorf("refused %v", refused)
	}
}

// The registry reports whether a database's file is missing from the watched directory (--db-dir). A file that
// was renamed counts as missing. Nothing counts as missing until the directory has been scanned.
func TestVacantNames(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	path := filepath.Join(dir, "app.db")
	vacant := func(want bool) {
		t.Helper()
		if got := r.Vacant("app"); got != want {
			t.Errorf("vacant: %v, want %v", got, want)
		}
	}
	touch(t, path)
	vacant(false)
	mustScan(t, r)
	vacant(false)
	testenv.Must(t, os.Rename(path, path+".old"))
	changed := r.Changed()
	mustScan(t, r)
	dbtest.Within(t, changed, "news that a file is gone")
	vacant(true)
	touch(t, path)
	mustScan(t, r)
	vacant(false)
}

// The registry must remember across a restart that a database was removed from replication.
//
// The removal also frees the database's name for another file. To check that, the test removes "app" and
// renames app.db to app.sqlite3. A directory scan must then list the new file as "app".
func TestLeftDatabases(t *testing.T) {
	cfg := config.Config{DataDir: t.TempDir(), DBDir: t.TempDir()}
	r := registryAt(t, cfg)
	touch(t, filepath.Join(cfg.DBDir, "app.db"))
	mustScan(t, r)
	testenv.Must(t, r.Detach("app"))
	if !r.Detached("app") || !registryAt(t, cfg).Detached("app") {
		t.Error("it is not known that it was left")
	}
	another := filepath.Join(cfg.DBDir, "app.sqlite3")
	testenv.Must(t, os.Rename(filepath.Join(cfg.DBDir, "app.db"), another))
	mustScan(t, r)
	if got := r.Local()["app"]; got != another || len(r.Refusals()) > 0 {
		t.Errorf("it is at %s, refused %v", got, r.Refusals())
	}
	testenv.Must(t, r.Reattach("app"))
	if r.Detached("app") || registryAt(t, cfg).Detached("app") {
		t.Error("it is still left")
	}
}

// A file with an invalid database name is logged only once. After it is given a valid name, the registry stops
// listing it as rejected.
func TestRefusalsAreLogged(t *testing.T) {
	var log bytes.Buffer
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	path := filepath.Join(dir, "Bücher\t2024.db")
	touch(t, path)
	mustScan(t, r)
	mustScan(t, r)
	if got := strings.Count(log.String(), "2024.db"); got != 1 {
		t.Errorf("said %d times: %s", got, log.String())
	}
	testenv.Must(t, os.Rename(path, filepath.Join(dir, "books.db")))
	mustScan(t, r)
	if got := r.Refusals(); len(got) > 0 {
		t.Errorf("refused still: %v", got)
	}
}

func TestBadNames(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	names := []string{"two\nlines.db", strings.Repeat("x", 65) + ".db", strings.Repeat("ä", 11) + ".sqlite"}
	for _, name := range names {
		touch(t, filepath.Join(dir, name))
	}
	touch(t, filepath.Join(dir, strings.Repeat("x", 64)+".db"))
	mustScan(t, r)
	if got := r.Local(); len(got) != 1 {
		t.Errorf("took %v", got)
	}
	for _, name := range names {
		if why := r.Refusals()[name]; !strings.Contains(why, filepath.Join(dir, name)) {
			t.Errorf("%s: refused with %q", name, why)
		}
	}
}

// A replica's path is remembered across a restart with different flags, but a configured path takes
// precedence.
func TestPlacesAreRemembered(t *testing.T) {
	data, dir := t.TempDir(), t.TempDir()
	path := func(r *Registry, name string) string {
		t.Helper()
		p, err := r.Path(name)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	first := registryAt(t, config.Config{DataDir: data})
	placed := path(first, "app")
	if want := filepath.Join(data, "db", "app.db"); placed != want {
		t.Fatalf("placed at %s, want %s", placed, want)
	}
	if _, err := os.Stat(filepath.Dir(placed)); err != nil {
		t.Error(err)
	}
	again := registryAt(t, config.Config{DataDir: data, DBDir: dir})
	if got := path(again, "app"); got != placed {
		t.Errorf("after a start with another directory: %s, want %s", got, placed)
	}
	if got, want := path(again, "other"), filepath.Join(dir, "other.db"); got != want {
		t.Errorf("a new one goes to %s, want %s", got, want)
	}
	flagged := registryAt(t, config.Config{DataDir: data, Databases: []config.Database{{Name: "app", Path: "/elsewhere/app.db"}}})
	if got := path(flagged, "app"); got != "/elsewhere/app.db" {
		t.Errorf("with a flag: %s", got)
	}
}

func TestRegistryRefusesWhatItDoesNotKnow(t *testing.T) {
	for what, text := range map[string]string{"a newer version": `{"version":2}`, "rubbish": `{`} {
		data := t.TempDir()
		if err := os.WriteFile(filepath.Join(data, "databases.json"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Open(config.Config{DataDir: data}, noFileName)
		if err == nil {
			t.Errorf("%s was taken", what)
		} else if what == "a newer version" && !strings.Contains(err.Error(), "databases.json: written by a newer lsnode (format version 2, supported up to 1); upgrade this node") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// A new replica must get the file name that is recorded in the cluster state. A replica that an older lsnode
// version named differently keeps its name until an operator renames it.
func TestFilesAreCalledAlike(t *testing.T) {
	cfg := config.Config{DataDir: t.TempDir(), DBDir: t.TempDir()}
	old, right := filepath.Join(cfg.DBDir, "app.db"), filepath.Join(cfg.DBDir, "app.sqlite3")
	opened := func() *Registry {
		r := registryAt(t, cfg)
		r.File = func(name string) string { return name + ".sqlite3" }
		mustScan(t, r)
		return r
	}
	earlier := registryAt(t, cfg)
	if got, err := earlier.Path("app"); err != nil || got != old {
		t.Fatalf("placed at %s, %v", got, err)
	}
	touch(t, old)
	r := opened()
	if at, want, ok := r.Misnamed("app"); !ok || at != old || want != right {
		t.Errorf("misnamed %v: %s instead of %s", ok, at, want)
	}
	if got, err := r.Path("new"); err != nil || got != filepath.Join(cfg.DBDir, "new.sqlite3") {
		t.Errorf("a new one is placed at %s, %v", got, err)
	}
	testenv.Must(t, os.Rename(old, right))
	r = opened()
	if got, _ := r.Path("app"); got != right {
		t.Errorf("renamed, it is looked for at %s", got)
	}
	touch(t, old) // an application re-creates the file under the old name
	r = opened()
	if got, _ := r.Path("app"); got != right || !strings.Contains(r.Refusals()["app"], old) {
		t.Errorf("beside another file it is looked for at %s; refused: %v", got, r.Refusals())
	}
}

// Both app.db and app.sqlite map to the database name "app". The test unregisters app.db and renames it to
// app.sqlite. Although the original file is gone, Vacant must return false, because the new file has taken over
// the name.
func TestNameTakenOverIsNotVacant(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	touch(t, filepath.Join(dir, "app.db"))
	mustScan(t, r)
	testenv.Must(t, r.Detach("app"))
	testenv.Must(t, os.Rename(filepath.Join(dir, "app.db"), filepath.Join(dir, "app.sqlite")))
	mustScan(t, r)
	if r.Vacant("app") {
		t.Errorf("the name is vacant, although the scan found %v", r.Local())
	}
}

// If Registry.Scan finds a new database file but cannot save its path to disk, it must still notify its
// listeners. The next scan must save the path.
func TestScanRetriesStore(t *testing.T) {
	cfg := config.Config{DataDir: t.TempDir(), DBDir: t.TempDir()}
	r, path := registryAt(t, cfg), filepath.Join(cfg.DBDir, "app.sqlite")
	touch(t, path)
	testenv.Must(t, os.Remove(cfg.DataDir))
	changed := r.Changed()
	if r.Scan() == nil {
		t.Fatal("the scan succeeded without a data directory")
	}
	testenv.Must(t, os.Mkdir(cfg.DataDir, 0o700))
	mustScan(t, r)
	if got, _ := registryAt(t, cfg).Lookup("app"); got != path {
		t.Fatalf("the persisted path is %q, want %q", got, path)
	}
	dbtest.Within(t, changed, "the notification")
}

func noFileName(string) string { return "" }
