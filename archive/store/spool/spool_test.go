package spool_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/spool"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// get calls Get and reads up to limit bytes, or all of them if limit is negative.
func get(t *testing.T, s store.Store, key string, offset, length, limit int64) ([]byte, store.Object) {
	t.Helper()
	r, object, err := s.Get(t.Context(), key, offset, length)
	if err != nil {
		t.Fatal(err)
	}
	var from io.Reader = r
	if limit >= 0 {
		from = io.LimitReader(r, limit)
	}
	b, err := io.ReadAll(from)
	if err = errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return b, object
}

// A range that was read completely is served from the cache, even after reopening. A partially read range
// is fetched again.
func TestGet(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	content := make([]byte, 100_000)
	for i := range content {
		content[i] = byte(rng.Uint32())
	}
	memory, dir := store.NewMemory(nil), filepath.Join(t.TempDir(), "spool")
	if err := memory.Put(t.Context(), "a/b.ltx", store.Bytes(content), store.Meta{"x": "y"}); err != nil {
		t.Fatal(err)
	}
	if err := memory.Put(t.Context(), "a/empty", store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	open := func() *spool.Store {
		s, err := spool.Open(memory, dir)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	reads := []struct{ offset, length int64 }{{0, -1}, {0, 10}, {5, 1000}, {99_990, 100}, {99_990, -1}, {100_000, 5}, {200_000, -1}}
	s := open()
	get(t, s, "a/b.ltx", 0, -1, 50_000) // a partial read is not cached
	gone := errors.New("gone")
	memory.Inject(store.Fault{Kind: store.KindGet, Err: gone})
	if _, _, err := s.Get(t.Context(), "a/b.ltx", 0, -1); !errors.Is(err, gone) {
		t.Errorf("what was cut off was kept: %v", err)
	}
	memory.Inject()
	for range 2 {
		for _, r := range reads {
			want := content[min(r.offset, 100_000):]
			if r.length >= 0 {
				want = want[:min(r.length, int64(len(want)))]
			}
			got, object := get(t, s, "a/b.ltx", r.offset, r.length, -1)
			if !bytes.Equal(got, want) || object.Key != "a/b.ltx" || object.Size != 100_000 || object.Meta["x"] != "y" {
				t.Errorf("%+v: %d bytes of %+v", r, len(got), object)
			}
		}
		if got, _ := get(t, s, "a/empty", 0, -1, -1); len(got) != 0 {
			t.Errorf("empty: %d bytes", len(got))
		}
		// Before the second iteration, reopen the cache as a new process would. Also make the underlying store
		// fail, so that reads must come from the cache.
		memory.Inject(store.Fault{Kind: store.KindGet, Err: gone})
		s = open()
	}
	if _, _, err := s.Get(t.Context(), "a/b.ltx", 1, 10); !errors.Is(err, gone) {
		t.Errorf("a part that was not read: %v", err)
	}
	if err := s.Remove(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after Remove: %v", err)
	}
}

// Truncated cache files left by a crash are ignored, and partial files are removed.
func TestLeftovers(t *testing.T) {
	memory, dir := store.NewMemory(nil), t.TempDir()
	if err := memory.Put(t.Context(), "k", store.Bytes([]byte("content")), nil); err != nil {
		t.Fatal(err)
	}
	s, err := spool.Open(memory, dir)
	if err != nil {
		t.Fatal(err)
	}
	get(t, s, "k", 0, -1, -1)
	kept, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil || len(kept) != 2 {
		t.Fatalf("kept %v, %v", kept, err)
	}
	for _, path := range append(kept, filepath.Join(filepath.Dir(kept[0]), "part-1")) {
		if err := os.WriteFile(path, []byte("co"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if s, err = spool.Open(memory, dir); err != nil {
		t.Fatal(err)
	}
	if got, _ := get(t, s, "k", 0, -1, -1); string(got) != "content" {
		t.Errorf("got %q", got)
	}
	if parts, _ := filepath.Glob(filepath.Join(dir, "*", "part-*")); len(parts) != 0 {
		t.Errorf("left %v", parts)
	}
}

// If a power failure corrupts object.json, the file with a cached object's attributes, the next read rewrites
// it so that the cache works again.
func TestCorruptDescription(t *testing.T) {
	memory, dir := store.NewMemory(nil), t.TempDir()
	s, err := spool.Open(memory, dir)
	if err = errors.Join(err, memory.Put(t.Context(), "a", store.Bytes([]byte("x")), nil)); err != nil {
		t.Fatal(err)
	}
	get(t, s, "a", 0, -1, -1)
	found, err := filepath.Glob(filepath.Join(dir, "*", "object.json"))
	if err != nil || len(found) != 1 || os.Truncate(found[0], 0) != nil {
		t.Fatal(found, err)
	}
	get(t, s, "a", 0, -1, -1)
	if err := memory.Delete(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if got, _ := get(t, s, "a", 0, -1, -1); string(got) != "x" {
		t.Errorf("read %q from the cache", got)
	}
}

// The path of the cache directory may contain characters that are special in patterns.
func TestPatternInPath(t *testing.T) {
	if _, err := spool.Open(store.NewMemory(nil), filepath.Join(t.TempDir(), "data[")); err != nil {
		t.Error(err)
	}
}
