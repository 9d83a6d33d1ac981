package database

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRecreatedFileIsNoMoreOpenThanAnyKnownOriginal(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	want := func(evidence string, mode os.FileMode) {
		t.Helper()
		if got, err := s.d.Modes.CreateOptions(t.Context()); got.FileMode&^mode != 0 || err != nil {
			t.Errorf("%s: got mode %o, want at most %o: %v", evidence, got.FileMode, mode, err)
		}
	}
	want("no original, as in a recovery", 0o600)
	dbtest.CreateTable(t, s.path)
	testenv.Must(t, os.Chmod(s.path, 0o640))
	want("the file", 0o640)
	testenv.Must(t, s.d.Pin().ReplaceWithPlaceholder())
	want("its placeholder", 0o640)
	testenv.Must(t, s.d.RemovePlaceholder())
	dbtest.CreateTable(t, s.path)
	testenv.Must(t, errors.Join(os.Chmod(s.path, 0o640), s.d.Open(t.Context(), true), os.Chmod(s.path, 0o644)))
	want("the mode when it was opened", 0o640)
	s.d.OriginalMode = func(context.Context, string) (os.FileMode, error) { return 0, ErrNoSource }
	if s.d.RestrictReused(t.Context()) == nil {
		t.Error("the file may be filled although the original's mode is unknown")
	}
	testenv.Must(t, os.Chmod(s.path, 0o600))
	s.restart()
	testenv.Must(t, os.Remove(s.path))
	want("the mode when it was closed", 0o600)
}
