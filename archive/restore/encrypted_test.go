package restore_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// encrypted returns a store that encrypts with a new key.
func encrypted(t *testing.T, st store.Store) store.Store {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	recipients, _, err := sealed.EnsureKey(file)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := sealed.LoadKeys(recipients, []string{file})
	if err != nil {
		t.Fatal(err)
	}
	return sealed.New(st, keys)
}

// Flipping a bit in an encrypted object never makes a restore return wrong data. The test tries about 50
// positions in each object.
func TestDamageOfAnEncryptedArchiveIsTold(t *testing.T) {
	testenv.Extended(t, "is slow")
	m := store.NewMemory(nil)
	st := encrypted(t, m)
	w := archivetest.Build(t, st, "app", twoEpochs)
	want := w.At(3, 20)
	for _, key := range m.Keys() {
		whole := content(t, m, key)
		for at := 0; at < len(whole); at += 1 + len(whole)/50 {
			bad := bytes.Clone(whole)
			bad[at] ^= 1
			m.Corrupt(key, bad)
			if got, r, err := inMemory(t, st, restore.NewSource(st, "app"), restore.Target{}); err == nil && !bytes.Equal(got, want) {
				t.Errorf("%s, byte %d: wrong content at %s", key, at, r.Position)
			}
		}
		m.Corrupt(key, whole)
	}
}
