package native

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// This package's sqlite.h copies constants and function table offsets from SQLite's headers. The copies must
// match the originals.
func TestSQLiteHeader(t *testing.T) {
	testenv.Tool(t, "cc")
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/mattn/go-sqlite3").Output()
	if err != nil {
		t.Fatal(err)
	}
	text := string(source("sqlite.h"))
	check := "#include <stddef.h>\n#include \"sqlite3ext.h\"\n"
	places := regexp.MustCompile(`AT_(\w+) = (\d+)`).FindAllStringSubmatch(text, -1)
	for _, p := range places {
		check += fmt.Sprintf("_Static_assert(offsetof(sqlite3_api_routines, %s) == %s * sizeof(void *), \"%s\");\n", p[1], p[2], p[1])
	}
	constants := regexp.MustCompile(`#define (SQLITE_\w+) (\d\w*)\n`).FindAllStringSubmatch(text, -1)
	for _, c := range constants {
		check += fmt.Sprintf("_Static_assert(%s == %s, \"%s\");\n", c[1], c[2], c[1])
	}
	if len(places) < 30 || len(constants) < 10 {
		t.Fatalf("%d places and %d constants are found", len(places), len(constants))
	}
	path := filepath.Join(t.TempDir(), "check.c")
	if err := os.WriteFile(path, []byte(check), 0o644); err != nil {
		t.Fatal(err)
	}
	if output, err := exec.Command("cc", "-fsyntax-only", "-I", strings.TrimSpace(string(module)), path).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

// The compiled library links against no libc, and uses none of glibc's "_chk" or "__isoc" symbols.
func TestNeedsNoLibrary(t *testing.T) {
	testenv.Extended(t, "is slow")
	testenv.Tool(t, "readelf")
	built, err := Compile(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "lsnode.so")
	if err := os.WriteFile(path, built, 0o644); err != nil {
		t.Fatal(err)
	}
	output, err := exec.Command("readelf", "--dynamic", "--dyn-syms", "--wide", path).CombinedOutput()
	if err != nil {
		t.Fatal(err)
	}
	if text := string(output); strings.Contains(text, "(NEEDED)") || strings.Contains(text, "_chk") || strings.Contains(text, "__isoc") || !strings.Contains(text, "sqlite3_lsnode_init") {
		t.Errorf("%s", output)
	}
}

func TestNoCompiler(t *testing.T) {
	t.Setenv("CC", "no-such-compiler")
	if _, err := Compile(t.Context()); err == nil || !strings.Contains(err.Error(), "no C compiler") {
		t.Errorf("%v", err)
	}
}
