package dbfile

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// asRelinked treats the open file as the one that a changed link has left behind.
func (w *loggedWAL) asRelinked() *relinkedFile {
	return &relinkedFile{d: w.Database, path: w.Path, mark: sqlitefile.MarkFenced, writable: true}
}

func TestFormerFileIsDurableBeforeItsWALIsRemoved(t *testing.T) {
	const main, wal = "../#/app.db", "../#/app.db-wal"
	durabletest.CheckFsyncs(t, func(string) func() error {
		f := newStoppingWAL(t).asRelinked()
		return func() error { return f.removeWAL(t.Context()) }
	}, wal, main, main, wal, main, "../# [app.db log state]")
}

func TestFormerFileKeepsADoubtfulWAL(t *testing.T) {
	for want, happen := range map[error]func(*loggedWAL, *relinkedFile){
		errFormerWALDamaged:  func(w *loggedWAL, _ *relinkedFile) { w.damage(w.File.Wal(), sqlitefile.FrameOffset(3, 4096)) },
		errFormerOverwritten: func(_ *loggedWAL, f *relinkedFile) { f.overwritten = true },
	} {
		w := newStoppingWAL(t)
		f := w.asRelinked()
		happen(w, f)
		before := w.image()
		if err := f.removeWAL(t.Context()); !errors.Is(err, want) || w.image() != before {
			t.Errorf("removeWAL() = %v, want %v and unchanged files", err, want)
		}
	}
}
