package restore_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// Source.Test, a trial restore, finds a corrupt byte in the middle of a snapshot. The quick check Source.Prove
// misses that byte, because it does not read the pages.
func TestTest(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.New(t, st, "app", archivetest.Options{Pages: 300, Seed: 4}, "epoch 1\nsnapshot 5\nraw 6-7 8-9")
	source := restore.NewSource(st, "app")
	got, err := source.Test(t.Context(), restore.Options{})
	if err != nil || got.Position != w.Position(1, 9) || got.Objects != 3 {
		t.Fatalf("%+v, %v, want %v of 3 objects", got, err, w.Position(1, 9))
	}
	key := w.Key(1, layout.LevelSnapshot, 1, 5)
	b := w.Encode(1, layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 5})
	b[len(b)/2] ^= 1
	st.Corrupt(key, b)
	if _, _, _, err := source.Prove(t.Context(), nil, nil); err != nil {
		t.Errorf("the plan sees it: %v", err)
	}
	if _, err := source.Test(t.Context(), restore.Options{}); !errors.Is(err, restore.ErrDamaged) {
		t.Errorf("%s has a wrong byte: %v", key, err)
	}
}

// getHookStore wraps a store and calls a hook with the key before each Get.
type getHookStore struct {
	store.Store
	reads func(key string)
}

func (d *getHookStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	d.reads(key)
	return d.Store.Get(ctx, key, offset, length)
}

// A test restore succeeds although an object is deleted while it runs, provided that another object holds the
// same transactions. Otherwise it fails with ErrMissing.
func TestTestWhileDeleted(t *testing.T) {
	for _, needed := range []bool{false, true} {
		st := store.NewMemory(nil)
		w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 5\nraw 6-7 8-9")
		gone := w.Key(1, layout.LevelRaw, 6, 7)
		first := true
		source := restore.NewSource(&getHookStore{st, func(key string) {
			if key != gone || !first { // Other keys are fetched concurrently.
				return
			}
			first = false
			if !needed {
				w.Run("30s 6-9")
			}
			if err := st.Delete(t.Context(), gone); err != nil {
				t.Error(err)
			}
		}}, "app")
		got, err := source.Test(t.Context(), restore.Options{})
		switch {
		case needed && !errors.Is(err, restore.ErrMissing):
			t.Errorf("without %s: %+v, %v", gone, got, err)
		case !needed && (err != nil || got.Position != w.Position(1, 9)):
			t.Errorf("%s was merged: %+v, %v", gone, got, err)
		}
	}
}
