package extension

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The values of the compiler's option -fsanitize.
const (
	memorySanitizers = "address,undefined"
	threadSanitizer  = "thread"
)

// buildSanitized compiles testdata/NAME.c and lsnode.so with the given sanitizers, and returns their paths. The program uses
// the system's libsqlite3.so.0. To test another SQLite, set LD_LIBRARY_PATH to its directory.
func buildSanitized(t *testing.T, name, sanitizers string) (program, extension string) {
	t.Helper()
	testenv.Extended(t, "compiles other programs")
	testenv.Tool(t, "cc")
	dir := t.TempDir()
	program, extension = filepath.Join(dir, name), filepath.Join(dir, "lsnode.so")
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/mattn/go-sqlite3").Output()
	testenv.Must(t, err)
	flags := []string{"-O0", "-g", "-fsanitize=" + sanitizers, "-fno-sanitize-recover=all"}
	compile := append(flags, "-pthread", "-I", strings.TrimSpace(string(module)), "-o", program, "testdata/"+name+".c", "-l:libsqlite3.so.0", "-ldl")
	if output, err := exec.Command("cc", compile...).CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Tools, "needs the sanitizers and a shared SQLite library: %v: %s", err, output)
	}
	built, err := native.Compile(t.Context(), flags...)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(extension, built, 0o755))
	return program, extension
}

// runProgram runs a program that must succeed, and returns its output.
func runProgram(t *testing.T, program string, args ...string) string {
	t.Helper()
	output, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", filepath.Base(program), err, output)
	}
	return string(output)
}
