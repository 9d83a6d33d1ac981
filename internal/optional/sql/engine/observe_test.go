package engine

import (
	"os"
	"path/filepath"
	"testing"
)

// If the database file is replaced, every SQL request that arrives afterward must notice. Requests that arrive
// together share one check of the file.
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
