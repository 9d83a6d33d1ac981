package apply_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/walstream/apply"
)

// An empty state file does not describe a database file that is missing.
func TestRecordedWithoutDatabase(t *testing.T) {
	dir := t.TempDir()
	state := filepath.Join(dir, "state")
	if err := os.WriteFile(state, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if r, err := apply.Recorded(state, filepath.Join(dir, "app.db")); err != nil || r != (apply.Record{}) {
		t.Errorf("got %+v, %v", r, err)
	}
}
