package restore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// content returns the bytes of an object.
func content(t *testing.T, st store.Store, key string) []byte {
	t.Helper()
	r, _, err := st.Get(t.Context(), key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return b
}

// The damages function returns truncated and bit-flipped variants of an object, keyed by a description. A nil
// variant stands for a deleted object.
func damages(rng *rand.Rand, good []byte) map[string][]byte {
	all := map[string][]byte{"removed": nil}
	n := len(good)
	cut := map[string]int{"nothing left": 0, "in the header": 50, "after the header": 100, "in a frame's header": 103, "in a page": 130, "in the index": n - 30, "in the trailer": n - 12, "by one byte": n - 1}
	flip := map[string][2]int{"in the header": {0, 100}, "in a frame's header": {100, 110}, "in the pages": {110, n - 60}, "in the index": {n - 40, n - 24}, "in the trailer": {n - 24, n}}
	if bytes.HasPrefix(good, []byte("{")) {
		cut = map[string]int{"nothing left": 0, "in the middle": n / 2, "by one byte": n - 1}
		flip = map[string][2]int{"anywhere": {0, n}}
	}
	for where, at := range cut {
		all["cut: "+where] = good[:min(at, n-1)]
	}
	for where, area := range flip {
		for i := range 2 {
			bad := bytes.Clone(good)
			at := area[0] + rng.IntN(area[1]-area[0])
			bad[at] ^= 1 << rng.IntN(8)
			all[fmt.Sprintf("bit altered: %s, %d: byte %d", where, i, at)] = bad
		}
	}
	return all
}

// TestEveryDamageIsTold damages each archived object in turn, in several ways. A restore must then return
// either the correct database or an error, and Check must report the damage. Check is allowed to miss the
// deletion of an object listed in the undetectable map.
func TestEveryDamageIsTold(t *testing.T) {
	testenv.Extended(t, "is slow")
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", twoEpochs)
	source := restore.NewSource(st, "app")
	targets := []walstream.TXID{3, 10, 11, 20}
	told, right := 0, 0
	for _, key := range st.Keys() {
		good := content(t, st, key)
		meta, err := st.Stat(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		all := damages(rng, good)
		for how, bad := range all {
			st.Corrupt(key, bad)
			for _, txid := range targets {
				got, result, err := inMemory(t, st, source, restore.Target{TXID: txid})
				switch {
				case err != nil && errorNamesKey(err, key), bad == nil && (errors.Is(err, restore.ErrTooLate) || errors.Is(err, restore.ErrBetween)):
					told++
				case err == nil && bytes.Equal(got, w.At(3, txid)) && result.Position.TXID == txid:
					right++
				default:
					t.Errorf("%s %s: restore to %d: at %d, %v", key, how, txid, result.Position.TXID, err)
				}
			}
			checked, err := source.Check(t.Context(), 2, nil)
			if err != nil {
				t.Fatalf("%s %s: check: %v", key, how, err)
			}
			if !reportsKey(checked, key) && !(bad == nil && undetectable[shortKey(key)]) {
				t.Errorf("%s %s: check tells %v", key, how, checked.Problems)
			}
			if bad == nil { // Put a deleted object back first, because Corrupt changes only existing objects.
				if err := st.Put(t.Context(), key, store.Bytes(good), meta.Meta); err != nil {
					t.Fatal(err)
				}
			}
			st.Corrupt(key, good)
		}
	}
	if told < 200 || right < 200 {
		t.Errorf("%d restores told of the damage, %d did not need the object: too few to show anything", told, right)
	}
	if checked, err := source.Check(t.Context(), 2, nil); err != nil || len(checked.Problems) > 0 {
		t.Errorf("at the end: %v %v", checked, err)
	}
}

// undetectable lists the objects that can be deleted without leaving the archive looking damaged.
var undetectable = map[string]bool{
	// Removing one of these segments goes unnoticed, because another compaction level holds the same
	// transactions.
	"1/0/2-3": true, "1/1/2-4": true, "1/1/5-10": true, "3/0/11-11": true, "3/1/11-15": true,
	// Losing this segment leaves a gap that ends at a snapshot. The archive check ignores such gaps, because a
	// healthy primary also creates them when it uploads a snapshot in place of some commits.
	"1/0/4-4":   true,
	"1/0/11-12": true,                                // Epoch 3 abandoned these transactions.
	"3/0/17-20": true,                                // Without this segment, the archive merely appears to end earlier.
	"1/9/1":     true, "1/9/4": true, "3/9/12": true, // These are snapshots. If one is removed, the other two remain.
}

// errorNamesKey reports whether err wraps ErrMissing, ErrDamaged or ErrTooEarly, and mentions the given key
// or its folder.
func errorNamesKey(err error, key string) bool {
	named := errors.Is(err, restore.ErrMissing) || errors.Is(err, restore.ErrDamaged) || errors.Is(err, restore.ErrTooEarly)
	if strings.Contains(err.Error(), key) {
		return named
	}
	folder := key[:strings.LastIndexByte(key, '/')]
	return named && (strings.Contains(err.Error(), folder) || strings.Contains(err.Error(), folder[:len(folder)-4]))
}

func reportsKey(c *restore.Checked, key string) bool {
	for _, p := range c.Problems {
		if errorNamesKey(p.Err, key) {
			return true
		}
	}
	return false
}

// Some bit flips in compressed data leave the decompressed pages unchanged. The checksum of the stored bytes
// must still reveal them.
func TestAlteredCompressionIsTold(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	source := restore.NewSource(st, "app")
	key := w.Key(1, 0, 2, 3)
	good, found := content(t, st, key), 0
	for bit := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, _, err := ltxfile.Verify(bytes.NewReader(bad), int64(len(bad))); err != nil {
			continue
		}
		found++
		st.Corrupt(key, bad)
		if _, _, err := inMemory(t, st, source, restore.Target{}); !errors.Is(err, restore.ErrDamaged) || !errorNamesKey(err, key) {
			t.Errorf("bit %d: restore: %v", bit, err)
		}
		if checked, err := source.Check(t.Context(), 1, nil); err != nil || !reportsKey(checked, key) {
			t.Errorf("bit %d: check: %+v %v", bit, checked, err)
		}
	}
	if found == 0 {
		t.Error("no altered bit leaves the pages as they were: this shows nothing")
	}
}
