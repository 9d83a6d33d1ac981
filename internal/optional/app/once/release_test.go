package once

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRelease(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("bin/rails", "#!ruby")
	write("db/migrate/1_begin.rb", "create")
	write("app.db", "SQLite format 3\x00 and pages")
	command := []string{"bin/rails", "db:migrate", "app.db"}
	last := ""
	for _, step := range []struct {
		what    string
		do      func()
		another bool
	}{
		{"the first", func() {}, true},
		{"a restart", func() {}, false},
		{"data", func() { write("app.db", "SQLite format 3\x00 and others"); write("app.db-wal", "x") }, false},
		{"a log", func() { write("log/migrations/x", "x"); write("README", "x") }, false},
		{"a migration", func() { write("db/migrate/2_more.rb", "alter") }, true},
		{"another text of it", func() { write("db/migrate/2_more.rb", "alter!") }, true},
		{"another program", func() { write("bin/rails", "#!ruby3") }, true},
		{"another command", func() { command = append(command, "VERBOSE=1") }, true},
	} {
		step.do()
		r, err := ReleaseOf(dir, command, nil, false)
		if err != nil {
			t.Fatal(err)
		}
		if (r.ID != last) != step.another {
			t.Errorf("%s: %s after %s", step.what, r.ID, last)
		}
		last = r.ID
	}
	if with, err := ReleaseOf(dir, command, []string{"README"}, false); err != nil || with.ID == last {
		t.Errorf("a file that was named changes nothing: %+v, %v", with, err)
	}
	if _, err := ReleaseOf(dir, command, []string{"nothing"}, false); err == nil {
		t.Error("a file that is not there was taken")
	}
}

func TestReleaseReportsUnhashedScript(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "m.sql"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		command, files []string
		want           string
	}{
		{[]string{"sqlite3", "app.db", ".read m.sql"}, nil, "m.sql"},
		{[]string{"sh", "-c", "sqlite3 app.db <./m.sql"}, nil, "./m.sql"},
		{[]string{"migrate", "--file=m.sql"}, nil, "m.sql"},
		{[]string{"migrate", "--file=m.sql"}, []string{"m.sql"}, ""},
		{[]string{"migrate", "m.sql"}, nil, ""},
		{[]string{"echo", "no missing.sql"}, nil, ""},
	} {
		if r, err := ReleaseOf(dir, c.command, c.files, false); err != nil || r.Unhashed != c.want {
			t.Errorf("%q with --files %q: %+v, %v", c.command, c.files, r, err)
		}
	}
}

// "lsnode once" identifies a release by hashing its migration files. The hash must include files behind
// symbolic links and files selected with "--files .".
func TestReleaseCoversLinkedDirectories(t *testing.T) {
	for _, c := range []struct {
		name, dir, link, target, file string
		command, files                []string
		ignored                       bool
	}{
		{name: "working directory", dir: "current", link: "current", target: "v1", file: "v1/migrations/1"},
		{name: "parent", dir: "current", link: "current", target: "v1/app", file: "v1/m.sql", command: []string{"../m.sql"}},
		{name: "migrations", dir: "v1", link: "v1/migrations", target: "shared", file: "shared/1"},
		{name: "argument", dir: "v1", link: "v1/sql", target: "shared", file: "shared/1", command: []string{"sql"}},
		{name: "--files", dir: "v1", link: "v1/sql", target: "shared", file: "shared/1", files: []string{"sql"}},
		{name: "--files .", dir: "v1", link: "current", target: "v1", file: "v1/1", command: []string{"."}, files: []string{"."}},
		{name: "argument names the working directory", dir: "current", link: "current", target: "v1", file: "v1/1",
			command: []string{".", "../current"}, ignored: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			at := func(name string) string { return filepath.Join(root, name) }
			if err := errors.Join(os.MkdirAll(at("v1/app"), 0o755), os.MkdirAll(filepath.Dir(at(c.file)), 0o755),
				os.Symlink(at(c.target), at(c.link))); err != nil {
				t.Fatal(err)
			}
			idWith := func(text string) string {
				if err := os.WriteFile(at(c.file), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
				r, err := ReleaseOf(at(c.dir), c.command, c.files, false)
				if err != nil {
					t.Fatal(err)
				}
				return r.ID
			}
			if before, after := idWith("create"), idWith("alter"); (before == after) != c.ignored {
				t.Errorf("release %s before the change and %s after it", before, after)
			}
		})
	}
}
