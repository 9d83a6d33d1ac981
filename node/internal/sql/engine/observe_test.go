package engine

import (
	"os"
	"path/filepath"
	"testing"
)

// The pool calls stat on a database file to detect that the file was replaced. Requests that arrived together
// share one such check. A request that arrives later gets a new check, and so notices the replacement.
func TestObservationIsNotOlderThanRequest(t *testing.T) {
	var p pool
	path := filepath.Join(t.TempDir(), "app.db")
	for _, name := range []string{path, path + "-shm", path + ".new"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before := p.observe(path, 5)
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
	if p.observe(path, 5) != before {
		t.Error("requests that arrived together do not share an observation")
	}
	if p.observe(path, 6) == before || p.observe(path, 0) == before {
		t.Error("a later request misses the replaced file")
	}
}
