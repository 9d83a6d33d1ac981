package livecopy

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// An application creates its own database at the path during a download.
func TestDownloadRemovesNoOtherDatabase(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	for name, wasOpen := range map[string]bool{"the replica was open": true, "the replica was missing": false} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, store.NewMemory(nil))
			path := filepath.Join(t.TempDir(), "copy.db")
			f := follow(t, path, w.places()...)
			f.waitForNewest(w)
			testenv.Must(t, f.end())
			if !wasOpen {
				testenv.Must(t, os.Remove(path))
			}
			l, err := openLive(t.Context(), path, slog.New(slog.DiscardHandler))
			testenv.Must(t, err)
			defer l.close(t.Context())
			create := `rm -f $1 $1-wal $1-shm; sqlite3 $1 '.dbconfig no_ckpt_on_close on' 'PRAGMA journal_mode=WAL; CREATE TABLE t(a)'`
			testenv.Must(t, exec.Command("sh", "-ec", create, "sh", path).Run())
			download, err := os.Create(l.file(fetchedPrefix))
			testenv.Must(t, err)
			if err := l.replace(t.Context(), &fetched{file: download}, restore.Head{}); !errors.Is(err, ErrReplaced) &&
				!errors.Is(err, ErrReleased) {
				t.Errorf("replace() = %v, want a refusal of the path", err)
			}
			if _, err := os.Stat(path + "-wal"); err != nil {
				t.Errorf("the application's WAL is gone: %v", err)
			}
		})
	}
}
