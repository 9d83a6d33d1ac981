package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOnlyTheNewLibraryRemains(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), nil, 0o644))
	testenv.Must(t, replaceLibraries(dir, "lsnode-arm64-1.so", nil))
	testenv.Must(t, replaceLibraries(dir, "lsnode-amd64-1.so", nil))
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	if len(entries) != 2 || entries[0].Name() != ".gitignore" || entries[1].Name() != "lsnode-amd64-1.so" {
		t.Errorf("the directory has %v, want .gitignore and the library for amd64", entries)
	}
}
