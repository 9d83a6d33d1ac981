package undo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tempFile returns the path of one of a running undo's files, or "" if that file does not exist.
func tempFile(o Options, name string) string {
	if paths, _ := filepath.Glob(filepath.Join(o.Dir, "*", name)); len(paths) > 0 {
		return paths[0]
	}
	return ""
}

// A damaged scratch database stands in for a full disk.
func TestLookBackToleratesAFailedScratchDatabase(t *testing.T) {
	t.Parallel()
	h := newHistory(t, shop)
	o := h.mistake(deleteItem2+" | "+delete2, single)
	o.Dir = t.TempDir()
	o.Progress = func(restore.Progress) {
		if tempFile(o, "earlier.db") != "" {
			testenv.Must(t, os.Truncate(tempFile(o, "entries.db"), 0))
		}
	}
	script, err := h.undo(o)
	if err != nil || strings.Count(script, "could not be checked") != 1 {
		t.Fatalf("error = %v, want only a note about the failed check:\n%s", err, script)
	}
	h.apply(script)
	h.checkEquals(shop, deleteItem2)
}
