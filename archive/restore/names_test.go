package restore_test

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// extraFoldersStore lists additional top-level folders with arbitrary names, as an object store would
// allow.
type extraFoldersStore struct {
	store.Store
	folders []string
}

// List implements [store.Store].
func (s extraFoldersStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		if prefix == "" {
			for _, f := range s.folders {
				if !yield(store.Object{Key: f + "/"}, nil) {
					return
				}
			}
		}
		s.Store.List(ctx, prefix, after, delimited)(yield)
	}
}

// Folders with invalid database names are ignored, so that restoring all databases cannot write outside the
// target directory.
func TestNamesInAStore(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1")
	s := extraFoldersStore{st, []string{"..", ".", "../..", "/etc", "a b", "x\ny", "ü", "a\x00b", `..\x`, "", "~", "x\x1b[2J"}}
	names, err := restore.Databases(t.Context(), s)
	if err != nil || !slices.Equal(names, []string{"app"}) {
		t.Errorf("%q, %v", names, err)
	}
}
