package archiving

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node remembers every destination that it has written to, even if their order changes.
func TestDestinationMarkers(t *testing.T) {
	dir := t.TempDir()
	destinations := func(urls ...string) []*destination {
		a := &Archives{Config: &config.Config{DataDir: dir, Archive: urls[0], ArchiveAlso: urls[1:]}}
		return a.newDestinations()
	}
	wantMarkers := func(what string, want string, urls ...string) {
		t.Helper()
		got := ""
		for _, s := range destinations(urls...) {
			st, err := s.archives.OpenStore(context.Background(), s.url)
			testenv.Must(t, err)
			if s.findMarker(st) != "" {
				got += filepath.Base(s.url)
			}
		}
		if got != want {
			t.Errorf("%s: known are %q, want %q", what, got, want)
		}
	}
	a, b := "file://"+dir+"/a", "file://"+dir+"/b"
	testenv.Must(t, os.MkdirAll(filepath.Join(dir, "archive"), 0o700))
	// Simulate a data directory from an earlier lsnode version, which remembered a single archive URL in the
	// file "known".
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "archive", "known"), []byte(a), 0o600))
	wantMarkers("before", "a", a, b)
	for _, s := range destinations(b, a)[:1] { // Record only destination b, as if destination a were unreachable.
		st, err := s.archives.OpenStore(context.Background(), s.url)
		testenv.Must(t, err)
		testenv.Must(t, s.writeMarker(st))
	}
	wantMarkers("after another one became the first", "ab", a, b)
	if first, err := os.ReadFile(filepath.Join(dir, "archive", "known")); err != nil || string(first) != b {
		t.Errorf("an earlier version reads %q, %v", first, err)
	}
}
