package dbfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestPinnedRemovesOnlyTheExaminedFile(t *testing.T) {
	for _, change := range []string{"none", "file replaced", "link changed", "link removed"} {
		t.Run(change, func(t *testing.T) {
			first, second, link := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "link")
			examined, other := filepath.Join(first, "app.db"), filepath.Join(second, "app.db")
			writeFiles(t, examined, "", "-wal", "-shm")
			writeFiles(t, other, "", "-wal", "-shm")
			testenv.Must(t, os.Symlink(first, link))
			pinned := (&Location{Path: filepath.Join(link, "app.db")}).Pin()
			want := ErrNotExamined
			switch change {
			case "none":
				want = nil
			case "file replaced":
				testenv.Must(t, os.Rename(other, examined))
			case "link changed":
				testenv.Must(t, os.Remove(link))
				testenv.Must(t, os.Symlink(second, link))
			case "link removed":
				testenv.Must(t, os.Remove(link))
			}
			if err := pinned.Remove(); !errors.Is(err, want) {
				t.Fatalf("Remove() = %v, want %v", err, want)
			}
			for _, suffix := range []string{"", "-wal", "-shm"} {
				if got := exists(examined + suffix); got != (want != nil) {
					t.Errorf("app.db%s exists = %t", suffix, got)
				}
			}
			if !exists(other + "-wal") {
				t.Error("another database has lost its WAL")
			}
		})
	}
}
