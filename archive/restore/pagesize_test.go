package restore_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestPageSizeChangesOnlyWithASnapshot(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	source := restore.NewSource(st, "app")
	_, _, earlier, err := source.Prove(t.Context(), nil, nil)
	testenv.Must(t, err)

	larger := archivetest.New(t, store.NewMemory(nil), "app", archivetest.Options{PageSize: 1024}, "epoch 1")
	add := func(s layout.Segment) (key string) { // without metadata, so that no checksum reveals the change
		key = layout.EpochFolder("app", 1, false).Key(s)
		testenv.Must(t, st.Put(t.Context(), key, store.Bytes(larger.Encode(1, s)), nil))
		return key
	}
	segment := add(layout.Segment{Level: layout.LevelRaw, Min: 4, Max: 4})
	for _, seen := range []map[string]int64{nil, earlier} {
		if _, _, _, err := source.Prove(t.Context(), nil, seen); !errors.Is(err, restore.ErrDamaged) {
			t.Errorf("Prove with %d known objects: %v, want ErrDamaged", len(seen), err)
		}
	}
	if _, _, err := inMemory(t, st, source, restore.Target{}); !errors.Is(err, restore.ErrDamaged) {
		t.Errorf("restore: %v, want ErrDamaged", err)
	}
	if checked, err := source.Check(t.Context(), 1, nil); err != nil || !reportsKey(checked, segment) {
		t.Errorf("Check() = %+v, %v; want a problem with %s", checked, err, segment)
	}

	add(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 5})
	add(layout.Segment{Level: layout.LevelRaw, Min: 6, Max: 7})
	_, _, _, err = source.Prove(t.Context(), nil, nil)
	testenv.Must(t, err)
	if got, _, err := inMemory(t, st, source, restore.Target{}); err != nil || !bytes.Equal(got, larger.At(1, 7)) {
		t.Errorf("the restore after a snapshot differs: %v", err)
	}
}
