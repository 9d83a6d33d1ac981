package quarantine

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var onePage = memoryPages{pages: [][]byte{make([]byte, 512)}}

// keepEntry adds an entry of the named database.
func keepEntry(t *testing.T, q Dir, database string) Entry {
	t.Helper()
	path, err := q.Keep(entryAt(database, time.Unix(0, 0)), onePage, 512)
	testenv.Must(t, err)
	entry, err := q.Find(filepath.Base(path))
	testenv.Must(t, err)
	return entry
}

// The caller overwrites the only other copy of the commits as soon as Keep returns.
func TestEntryIsDurableBeforeItIsPublished(t *testing.T) {
	const partial = ".partial-#T#.#-app"
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		return func() error {
			_, err := Dir{Path: dir}.Keep(entryAt("app", time.Now()), onePage, 512)
			return err
		}
	}, ". ["+partial+"]", partial+"/app.db", partial+"/entry.json", partial+" [app.db entry.json]", ". [#T#.#-app]")
}

func TestOperationsOnEntryAreDurable(t *testing.T) {
	check := func(name string, do func(Dir, Entry) error, want ...string) {
		t.Run(name, func(t *testing.T) {
			durabletest.CheckFsyncs(t, func(dir string) func() error {
				q := Dir{Path: dir}
				entry := keepEntry(t, q, "app")
				return func() error { return do(q, entry) }
			}, want...)
		})
	}
	check("KeepBranch", func(q Dir, e Entry) error { return q.KeepBranch(e.ID, Branch{}) },
		"#T#.#-app/.branch.#.tmp", "#T#.#-app [app.db branch entry.json]")
	check("Export", func(q Dir, e Entry) error { return q.Export(e, filepath.Join(q.Path, "out.db"), false) },
		".lsnode-export-#", ". [#T#.#-app out.db]")
	check("Drop", Dir.Drop, ". [.dropped-#T#.#-app]")
}
