package catalog

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDeclare(t *testing.T) {
	r := registryAt(t, config.Config{DataDir: t.TempDir(), Databases: []config.Database{{Name: "a", Path: "/srv/a"}, {Name: "b", Path: "/srv/b"}}})
	placed, err := r.Path("copy")
	testenv.Must(t, err)
	changed := r.Changed()
	added, moved, gone, _ := r.Declare([]config.Database{{Name: "a", Path: "/srv/a"}, {Name: "c", Path: "/srv/c"}, {Name: "copy", Path: "/elsewhere"}})
	if !slices.Equal(added, []string{"c"}) || !slices.Equal(moved, []string{"copy"}) || !slices.Equal(gone, []string{"b"}) {
		t.Errorf("added %q, moved %q, gone %q", added, moved, gone)
	}
	dbtest.Within(t, changed, "news of databases")
	if want := map[string]string{"a": "/srv/a", "b": "/srv/b", "c": "/srv/c"}; !reflect.DeepEqual(r.Local(), want) {
		t.Errorf("names %v, want %v", r.Local(), want)
	}
	if want := []config.Database{{Name: "a", Path: "/srv/a"}, {Name: "b", Path: "/srv/b"}, {Name: "c", Path: "/srv/c"}}; !slices.Equal(r.Configured(), want) {
		t.Errorf("named: %v, want %v", r.Configured(), want)
	}
	if path, err := r.Path("copy"); err != nil || path != placed {
		t.Errorf("the copy is at %s, %v", path, err)
	}
	added, moved, gone, _ = r.Declare([]config.Database{{Name: "a", Path: "/srv/a"}, {Name: "b", Path: "/srv/b"}, {Name: "c", Path: "/srv/c"}, {Name: "copy", Path: placed}})
	if len(added)+len(moved)+len(gone) > 0 {
		t.Errorf("the same again: added %q, moved %q, gone %q", added, moved, gone)
	}
}

// One file cannot be two databases, even through different paths.
func TestOneFileIsOneDatabase(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "app.db"), filepath.Join(dir, "linked")
	testenv.Must(t, os.Symlink(dir, link))
	again := filepath.Join(link, "app.db")
	r := registryAt(t, config.Config{DataDir: t.TempDir(), Databases: []config.Database{{Name: "app", Path: file}}})
	for _, there := range []string{"not made yet", "made"} {
		added, moved, _, err := r.Declare([]config.Database{{Name: "app", Path: again}, {Name: "other", Path: again}})
		if len(added)+len(moved) > 0 || err == nil || !strings.Contains(err.Error(), "it is already the file of database app ("+again) {
			t.Errorf("%s: reloaded: added %q, moved %q, %v", there, added, moved, err)
		}
		if err := r.Register("other", again); !errors.Is(err, api.ErrRefused) {
			t.Errorf("%s: registered: %v", there, err)
		}
		touch(t, file)
	}
	// A database configured through a symbolic link is recognized as the same file in the watched directory.
	r = registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, Databases: []config.Database{{Name: "app", Path: again}}})
	mustScan(t, r)
	if got := r.Local(); len(got) != 1 || got["app"] != again || len(r.Refusals()) != 0 {
		t.Errorf("took %v, refused %v", got, r.Refusals())
	}
}
