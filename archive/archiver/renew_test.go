package archiver

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/walstream"
)

// key is one key for an encrypted archive.
type key struct{ recipient, file string }

func newKey(t *testing.T) key {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	recipients, _, err := sealed.EnsureKey(file)
	if err != nil {
		t.Fatal(err)
	}
	return key{recipients[0], file}
}

// keys returns a key set that encrypts for k and decrypts with k and the older keys.
func (k key) keys(t *testing.T, older ...key) *sealed.Keys {
	t.Helper()
	files := []string{k.file}
	for _, o := range older {
		files = append(files, o.file)
	}
	keys, err := sealed.LoadKeys([]string{k.recipient}, files)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// TestOtherRecipients checks the rotation of encryption keys. The archive starts unencrypted, and then gets a
// new key three times. Soon after each change, the new key alone must be enough to restore the database, even
// an idle one.
//
// At the end, the oldest key must fail to restore the newest state. All three keys together must still restore
// the earlier states.
func TestOtherRecipients(t *testing.T) {
	t.Parallel()
	first, second, third := newKey(t), newKey(t), newKey(t)
	for _, atRest := range []bool{false, true} {
		inWorld(t, func(w *world) {
			t := w.t
			var ends []walstream.TXID
			for i, keys := range []*sealed.Keys{
				nil, first.keys(t), second.keys(t, first),
				// The last key rotation omits the older keys. The archiver must then cope with existing objects
				// that it cannot decrypt.
				third.keys(t),
			} {
				w.sealKeys = keys
				w.newTerm(testPolicy())
				if atRest && i > 0 {
					time.Sleep(time.Minute)
				} else {
					w.run(time.Minute, 700*time.Millisecond)
				}
				time.Sleep(2 * time.Second)
				w.wantRestored(restore.Target{}, w.pos.TXID)
				if i > 0 {
					alone := []key{first, second, third}[i-1].keys(t)
					if got, err := w.restoredWith(alone, restore.Target{}); err != nil || got != w.pos.TXID {
						t.Errorf("term %d, by the newest key alone: %d, %v", i, got, err)
					}
					if got, err := w.restoredWith(nil, restore.Target{}); !errors.Is(err, store.ErrSealed) {
						t.Errorf("term %d, without a key: %d, %v", i, got, err)
					}
				}
				ends = append(ends, w.pos.TXID)
				if i == 2 { // The next primary cannot read these segments, so its folder branches off at the last report.
					time.Sleep(testPolicy().Progress)
				}
			}
			if got, err := w.restoredWith(first.keys(t), restore.Target{}); !errors.Is(err, store.ErrSealed) {
				t.Errorf("the newest state by the oldest key: %d, %v", got, err)
			}
			all := third.keys(t, second, first)
			for _, end := range ends {
				if got, err := w.restoredWith(all, restore.Target{TXID: end}); err != nil || got != end {
					t.Errorf("to %d by all keys: %d, %v", end, got, err)
				}
			}
			if n := w.snapshots(); n > 8 {
				t.Errorf("%d snapshots", n)
			}
		})
	}
}

// snapshots returns the number of snapshots in the store.
func (w *world) snapshots() int {
	return len(slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.Contains(key, "/0009/") }))
}

// TestEncryptionCostsNoWrites checks that encryption adds no uploads and no objects.
func TestEncryptionCostsNoWrites(t *testing.T) {
	t.Parallel()
	var puts, gets, objects []int
	for _, keys := range []*sealed.Keys{nil, newKey(t).keys(t)} {
		inWorld(t, func(w *world) {
			w.sealKeys = keys
			w.newTerm(testPolicy())
			for range 100 {
				w.commit()
				time.Sleep(700 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			puts, gets, objects = append(puts, w.requestCount(store.KindPut)), append(gets, w.requestCount(store.KindGet, store.KindHead)), append(objects, len(w.store.Keys()))
		})
	}
	t.Logf("for 100 commits: PUT %v, GET and HEAD %v, objects %v", puts, gets, objects)
	if puts[0] != puts[1] || objects[0] != objects[1] || puts[0] < 50 {
		t.Errorf("unencrypted %d PUT, %d objects; encrypted %d PUT, %d objects", puts[0], objects[0], puts[1], objects[1])
	}
}
