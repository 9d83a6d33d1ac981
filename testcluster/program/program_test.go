package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// module creates a Go module with one command, ./say, that prints the given word. It returns the module's
// directory.
func module(t *testing.T, word string) string {
	t.Helper()
	testenv.Extended(t, "builds binaries")
	dir := t.TempDir()
	write(t, filepath.Join(dir, "go.mod"), "module example.com/said\n\ngo 1.27\n")
	write(t, filepath.Join(dir, "say", "word.txt"), word)
	write(t, filepath.Join(dir, "say", "main.go"), `package main

import _ "embed"

//go:embed word.txt
var word string

var more string

func main() { print(word, more) }
`)
	return dir
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// checkOutput builds and runs the module's command, fails the test unless it prints want, and returns the
// binary's path.
func checkOutput(t *testing.T, module, want string, flags ...string) (path string) {
	t.Helper()
	path, err := Build(t.Context(), module, "./say", flags...)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), path).CombinedOutput()
	if err != nil || string(out) != want {
		t.Errorf("%s says %q, %v; want %q", path, out, err, want)
	}
	return path
}

// TestBuild checks that Build produces a new binary when the sources or flags change, and otherwise reuses the
// cached one. A rebuild must leave earlier binaries intact.
func TestBuild(t *testing.T) {
	a, b := module(t, "a"), module(t, "b")
	first := checkOutput(t, a, "a")
	checkOutput(t, b, "b")
	checkOutput(t, a, "a, v2", "-ldflags", "-X 'main.more=, v2'")
	if again := checkOutput(t, a, "a"); again != first {
		t.Errorf("built once more: %s, then %s", first, again)
	}
	write(t, filepath.Join(a, "say", "word.txt"), "changed")
	checkOutput(t, a, "changed")
	if out, err := exec.CommandContext(t.Context(), first).CombinedOutput(); err != nil || string(out) != "a" {
		t.Errorf("what was built first says %q, %v", out, err)
	}
}

// Concurrent builds return the same binary.
func TestBuildAtOnce(t *testing.T) {
	dir := module(t, "once")
	var all sync.WaitGroup
	paths := make([]string, 4)
	for i := range paths {
		all.Go(func() {
			var err error
			if paths[i], err = Build(t.Context(), dir, "./say"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	for _, path := range paths {
		if path == "" || path != paths[0] {
			t.Errorf("built more than once: %q", paths)
		}
	}
}

// The inputs of a binary include its embedded files, so that changing one invalidates cached test results.
func TestInputs(t *testing.T) {
	dir := module(t, "")
	write(t, filepath.Join(dir, "unused", "unused.go"), "package unused\n")
	got, err := inputs(t.Context(), dir, "./say")
	want := []string{filepath.Join(dir, "go.mod"), filepath.Join(dir, "say"), filepath.Join(dir, "say", "word.txt")}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
	if got, err := inputs(t.Context(), dir, "cmd/gofmt"); err != nil || !slices.Equal(got, want[:1]) {
		t.Errorf("of a program from elsewhere: %q, %v; want %q", got, err, want[:1])
	}
}

func TestBuildFails(t *testing.T) {
	dir := module(t, "")
	write(t, filepath.Join(dir, "say", "more.go"), "package main\n\nvar x int = word\n")
	if path, err := Build(t.Context(), dir, "./say"); err == nil || !strings.Contains(err.Error(), "more.go:3") {
		t.Errorf("%q, %v: want what the compiler says", path, err)
	}
	if _, err := Build(t.Context(), filepath.Join(dir, "none"), "./say"); err == nil {
		t.Error("built in a directory that isn't there")
	}
}
