package restore_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// copyWithoutMeta copies an archive as ordinary tools do, dropping the object metadata.
func copyWithoutMeta(t *testing.T, from *store.Memory, to store.Store) {
	t.Helper()
	for _, key := range from.Keys() {
		if err := to.Put(t.Context(), key, store.Bytes(content(t, from, key)), nil); err != nil {
			t.Fatal(err)
		}
	}
}

// Copying an archive can drop the key-value metadata that the store keeps with each object. Such a copy must
// still be restorable by TXID and by time, and must support Find, List and Check.
func TestRestoreOfACopy(t *testing.T) {
	for name, st := range stores(t) {
		t.Run(name, func(t *testing.T) {
			original := store.NewMemory(nil)
			w := archivetest.Build(t, original, "app", twoEpochs)
			copyWithoutMeta(t, original, st)
			source := restore.NewSource(st, "app")
			for _, txid := range []walstream.TXID{1, 3, 10, 12, 16, 20} {
				for _, target := range []restore.Target{{TXID: txid}, {Time: archivetest.Time(txid)}} {
					got, result, err := inMemory(t, st, source, target)
					if err != nil || !bytes.Equal(got, w.At(3, txid)) || result.Position.Checksum != w.Checksum(3, txid) || !result.Time.Equal(archivetest.Time(txid)) {
						t.Errorf("to %+v: at %s, %s: %v", target, result.Position, result.Time, err)
					}
				}
			}
			p, err := restore.Find(t.Context(), st, "app", restore.Target{})
			if err != nil || p.Position != w.Position(3, 20) || !p.Time.Equal(archivetest.Time(20)) {
				t.Fatalf("find: %+v, %v", p, err)
			}
			if _, _, err := p.Write(t.Context(), writerAt(func(b []byte, _ int64) (int, error) { return len(b), nil }), 0, nil); err != nil {
				t.Error(err)
			}
			if l, err := source.List(t.Context()); err != nil || len(l.Problems) != 0 || !l.Ranges[0].LastTime.Equal(archivetest.Time(20)) {
				t.Errorf("list: %+v, %v", l, err)
			}
			if c, err := source.Check(t.Context(), 2, nil); err != nil || len(c.Problems) != 0 {
				t.Errorf("check: %+v, %v", c, err)
			}
		})
	}
}

// An object without metadata is still protected by its embedded checksum.
func TestDamageOfACopyIsTold(t *testing.T) {
	original, st := store.NewMemory(nil), store.NewMemory(nil)
	w := archivetest.Build(t, original, "app", twoEpochs)
	copyWithoutMeta(t, original, st)
	key := w.Key(3, 0, 17, 20)
	bad := bytes.Clone(content(t, st, key))
	bad[len(bad)-1] ^= 1
	st.Corrupt(key, bad)
	if _, _, err := inMemory(t, st, restore.NewSource(st, "app"), restore.Target{}); !errors.Is(err, restore.ErrDamaged) || !errorNamesKey(err, key) {
		t.Errorf("restore: %v", err)
	}
}

// Copying a Litestream replica changes its files' modification times, so commit times must come from the
// LTX headers.
func TestTimesOfACopiedReplica(t *testing.T) {
	for name, st := range stores(t) {
		t.Run(name, func(t *testing.T) {
			original := store.NewMemory(nil)
			w := archivetest.New(t, original, "", archivetest.Options{Litestream: true}, "raw 1-1 2-4\nsnapshot 4\nraw 5-7 8-8")
			copyWithoutMeta(t, original, st)
			source := restore.NewReplica(st)
			for _, txid := range []walstream.TXID{1, 4, 7, 8} {
				got, result, err := inMemory(t, st, source, restore.Target{Time: archivetest.Time(txid)})
				if err != nil || !bytes.Equal(got, w.At(0, txid)) || !result.Time.Equal(archivetest.Time(txid)) {
					t.Errorf("to the time of %d: at %s, %s: %v", txid, result.Position, result.Time, err)
				}
			}
		})
	}
}
