package apply_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/walstream/apply"
)

// The function Recorded returns a zero Record and no error if the database file does not exist.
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
