package storetest

import (
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

// RunAnchored checks that a file-based store returns [store.ErrNotMounted] while its directory is missing or
// empty, and works again once the directory is back. The path argument is the local directory in which s stores
// its files. The store must treat an object named "anchor" as the sign that its disk is mounted.
func RunAnchored(t *testing.T, path string, s store.Store) {
	put := func(key string) error { return s.Put(t.Context(), key, store.Bytes([]byte("x")), store.Meta{"n": "1"}) }
	expectUnavailable := func(when string) {
		t.Helper()
		_, _, get := s.Get(t.Context(), "a/b", 0, -1)
		_, stat := s.Stat(t.Context(), "a/b")
		var list error
		for _, list = range s.List(t.Context(), "a/", "", false) {
			break
		}
		_, replace := s.Replace(t.Context(), "d", "", []byte("x"), nil)
		for what, err := range map[string]error{"put": put("a/c"), "get": get, "stat": stat, "list": list,
			"replace": replace, "delete": s.Delete(t.Context(), "a/b")} {
			if !errors.Is(err, store.ErrNotMounted) {
				t.Errorf("%s: %s: %v, want %v", when, what, err, store.ErrNotMounted)
			}
		}
	}
	expectUnavailable("before it was begun")
	if _, err := s.Replace(t.Context(), "anchor", "", []byte("x"), nil); err != nil {
		t.Fatalf("begin it: %v", err)
	}
	if err := put("a/b"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Stat(t.Context(), "a/none"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("an object that was never there: %v", err)
	}
	if err := os.Rename(path, path+"-disk"); err != nil {
		t.Fatal(err)
	}
	expectUnavailable("without the directory")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	expectUnavailable("with an empty mount point")
	if err := os.Remove(path); err != nil {
		t.Errorf("something was written to the mount point: %v", err)
	}
	if err := os.Rename(path+"-disk", path); err != nil {
		t.Fatal(err)
	}
	if err := put("a/c"); err != nil {
		t.Errorf("once it is back: %v", err)
	}
	if _, err := s.Stat(t.Context(), "a/b"); err != nil {
		t.Errorf("what was there before: %v", err)
	}
}
