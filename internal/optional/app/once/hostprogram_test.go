package once

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestPortableChecksumOmitsHostPrograms(t *testing.T) {
	for _, c := range []struct {
		program string
		files   []string
		ofHost  bool
	}{
		{".venv/bin/python", nil, true}, {".venv/bin/alembic", nil, true}, {"../ruby3.3", nil, true},
		{"node_modules/.bin/prisma", nil, true}, {".venv/bin/alembic", []string{".venv/bin/alembic"}, false},
		{".venv/bin/convert.py", nil, false}, {"bin/bundle", nil, false}, {"../shop", nil, false},
	} {
		dir := filepath.Join(t.TempDir(), "v1")
		after := func(name, text string) Release {
			path := filepath.Join(dir, name)
			written := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755))
			r, err := ReleaseOf(dir, []string{c.program, "m.sql"}, c.files, false)
			if written != nil || err != nil && text != "" {
				t.Fatal(written, err)
			}
			return r
		}
		after(".venv/pyvenv.cfg", "")
		old, updated, next := after(c.program, "#!1"), after(c.program, "#!2"), after("m.sql", "alter")
		if old.ID == updated.ID || old.Portable != updated.Portable || (next.Portable != old.Portable) != c.ofHost {
			t.Errorf("%+v: %+v, after an update %+v, with a migration %+v", c, old, updated, next)
		}
	}
}

func TestInterpreterUpdateIsNoRelease(t *testing.T) {
	old, updated := api.Once{ID: "old", Portable: "p", Dir: "/v1"}, api.Once{ID: "updated", Portable: "p", Dir: "/v1"}
	runCase(t, "on any host", func(t *testing.T, w *fakeCluster) {
		early := w.call(t, "n2", updated)
		w.migrate(t, old, "app")
		early.want(api.OnceDone, "")
		w.call(t, "n1", updated).want(api.OnceDone, "")
		w.rollBack(t, "app", 1)
		if step := w.call(t, "n1", updated).last(); step.Step != api.OnceRun || step.ID != "old" {
			t.Errorf("after a rollback: %+v", step)
		}
	})
	runCase(t, "recorded by an older version", func(t *testing.T, w *fakeCluster) {
		w.migrate(t, api.Once{ID: "old", Dir: "/v1"}, "app")
		w.call(t, "n1", old).want(api.OnceDone, "")
		delete(w.locals, "n1")
		w.call(t, "n1", updated).want(api.OnceDone, "")
		w.migrate(t, api.Once{ID: "next", Portable: "q", Dir: "/v1"})
	})
}

func TestPortableChecksumOmitsToolOutsideTheRelease(t *testing.T) {
	for _, c := range []struct {
		program, script      string
		everyDeploy, omitted bool
	}{
		{"../migrate", "migrations/1.sql", true, true}, {"../migrate", "migrations/1.sql", false, false},
		{"../shop", "shop.yml", true, false}, {"bin/migrate", "migrations/1.sql", true, false},
	} {
		dir := filepath.Join(t.TempDir(), "v1")
		after := func(name, text string) Release {
			path := filepath.Join(dir, name)
			written := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755))
			r, err := ReleaseOf(dir, []string{c.program, c.script}, nil, c.everyDeploy)
			if written != nil || err != nil {
				t.Fatal(written, err)
			}
			return r
		}
		after(c.script, "create")
		old, updated, next := after(c.program, "1"), after(c.program, "2"), after(c.script, "alter")
		plain, _ := ReleaseOf(dir, []string{c.program, c.script}, nil, false)
		if old.ID == updated.ID || next.ID != plain.ID || old.Portable != updated.Portable || (next.Portable != old.Portable) != c.omitted {
			t.Errorf("%+v: %+v, after an update %+v, with a migration %+v", c, old, updated, next)
		}
		// An older version publishes the ID, and a rolling upgrade must not look like a missed deploy.
		id, withoutTool := Published(api.Once{ID: next.ID, Portable: next.Portable})
		if id != plain.ID || (withoutTool != "") != c.omitted {
			t.Errorf("%+v: published %q and %q for %+v", c, id, withoutTool, next)
		}
	}
}
