package testcluster_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// shell is a sqlite3 command-line shell that reads statements from a pipe.
type shell struct {
	w      *world
	name   string
	cmd    *exec.Cmd
	in     *os.File
	out    *bufio.Reader
	stderr *os.File // receives the shell's stderr
}

// shell starts a sqlite3 shell on the database at path and loads the extension library (the so argument). env
// holds extra environment variables. The remaining arguments are an optional wrapper command, such as valgrind.
func (w *world) shell(name, path, so string, env []string, under ...string) *shell {
	w.t.Helper()
	argv := append(under, installed(w.t, "sqlite3"), "-batch", path)
	s := &shell{w: w, name: name, cmd: exec.CommandContext(w.ctx, argv[0], argv[1:]...)}
	s.cmd.Env = append(os.Environ(), env...)
	output, err := os.CreateTemp(w.Dir, "said-")
	testenv.Must(w.t, err)
	w.t.Cleanup(func() { _ = output.Close() })
	s.cmd.Stderr, s.stderr = output, output
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := s.cmd.StdoutPipe()
	testenv.Must(w.t, err)
	read, write, err := os.Pipe()
	testenv.Must(w.t, err)
	s.cmd.Stdin, s.in, s.out = read, write, bufio.NewReader(out)
	testenv.Must(w.t, s.cmd.Start())
	testenv.Must(w.t, read.Close())
	s.run(".timeout 10000\n.load " + so)
	return s
}

// errors returns everything that the shell has written to stderr so far.
func (s *shell) errors() string {
	s.w.t.Helper()
	text, err := os.ReadFile(s.stderr.Name())
	testenv.Must(s.w.t, err)
	return string(text)
}

// run executes sql and returns the shell's output.
func (s *shell) run(sql string) string {
	s.w.t.Helper()
	_, err := fmt.Fprintf(s.in, "%s\nSELECT 'end';\n", sql)
	testenv.Must(s.w.t, err)
	text := ""
	for {
		line, err := s.out.ReadString('\n')
		if err != nil {
			s.w.t.Fatalf("%s: %s: %v; it has said %s", s.name, sql, err, s.errors())
		}
		if line == "end\n" {
			return text
		}
		text += line
	}
}

// TestExtensionMemory checks lsnode's SQLite extension for invalid memory accesses and leaks. It covers bad
// arguments to the extension's functions, and a connection that becomes writable after a switchover.
func TestExtensionMemory(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	asan := sanitizerLibrary(t, "libasan.so")
	testenv.Tool(t, "sqlite3")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: append([]string{"--extension"}, calm...)})
	so, err := library()
	testenv.Must(w.t, err)
	watched, err := native.Compile(w.ctx, "-fsanitize=address", "-g")
	testenv.Must(w.t, err)
	sanitized := filepath.Join(w.Dir, "sanitized", "lsnode.so")
	testenv.Must(w.t, os.Mkdir(filepath.Dir(sanitized), 0o755))
	testenv.Must(w.t, os.WriteFile(sanitized, watched, 0o644))
	old := w.primary()
	n := w.Nodes[(slices.Index(w.Nodes, old)+1)%3]
	shells := []*shell{w.shell("address sanitizer", n.DB(testcluster.DatabaseName), sanitized, []string{"LD_PRELOAD=" + asan, "ASAN_OPTIONS=exitcode=9"})}
	if hasTool(t, "valgrind") {
		shells = append(shells, w.shell("valgrind", n.DB(testcluster.DatabaseName), so, nil,
			"valgrind", "--quiet", "--error-exitcode=9", "--leak-check=full", "--errors-for-leak-kinds=definite"))
	}
	for _, s := range shells {
		s.run("SELECT count(*) FROM item; INSERT INTO item(n) VALUES(1);")
		if !strings.Contains(s.errors(), "readonly database") {
			t.Errorf("%s: a write to a copy: %s", s.name, s.errors())
		}
	}
	w.makePrimary(n)
	for _, s := range shells {
		if got := s.run("INSERT INTO item(n) VALUES(2) RETURNING 'written'; SELECT lsnode_wait(lsnode_bookmark()) IS NOT NULL, lsnode_reopen();"); got != "written\n1|1\n" {
			t.Errorf("%s: after the switchover: %q, %s", s.name, got, s.errors())
		}
		s.run("SELECT lsnode_wait(zeroblob(5000)); SELECT lsnode_wait(NULL, 'x'); SELECT lsnode_wait(printf('%.*c', 100000, 'x')); SELECT lsnode_commit_waits(NULL); SELECT lsnode_commit_waits('no', 1e300);")
		s.run(".load " + map[bool]string{true: sanitized, false: so}[s == shells[0]]) // load the extension a second time
		s.run("ATTACH ':memory:' AS m; CREATE TABLE m.t(x); INSERT INTO m.t VALUES(lsnode_error()); DETACH m;")
		testenv.Must(w.t, s.in.Close())
		// The shell exits with 1 because some statements failed on purpose. A memory error would make it exit with
		// 9.
		if err := s.cmd.Wait(); s.cmd.ProcessState.ExitCode() != 1 {
			t.Errorf("%s: %v: %s", s.name, err, s.errors())
		}
	}
}

// TestExtensionThreads runs testdata/many.c under the address, undefined-behavior and thread sanitizers.
// That program commits from several threads and connections, leaves a statement unfinished, and replaces
// the WAL hook.
func TestExtensionThreads(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	for _, library := range []string{"libasan.so", "libubsan.so", "libtsan.so"} {
		sanitizerLibrary(t, library)
	}
	testenv.Tool(t, "setarch")
	w := started(t, time.Minute, testcluster.Options{Size: 1, Args: append([]string{"--extension"}, calm...)})
	n := w.primary()
	module, err := exec.CommandContext(w.ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/mattn/go-sqlite3").Output()
	testenv.Must(w.t, err)
	var programs []*program
	for _, sanitizer := range []string{"address,undefined", "thread"} {
		dir := filepath.Join(w.Dir, sanitizer)
		testenv.Must(w.t, os.Mkdir(dir, 0o755))
		watched, err := native.Compile(w.ctx, "-g", "-fsanitize="+sanitizer)
		testenv.Must(w.t, err)
		so, path := filepath.Join(dir, "lsnode.so"), filepath.Join(dir, "many")
		testenv.Must(w.t, os.WriteFile(so, watched, 0o755))
		compile := exec.CommandContext(w.ctx, "cc", "-g", "-fsanitize="+sanitizer, "-I", strings.TrimSpace(string(module)), "-o", path,
			filepath.Join("testdata", "many.c"), "-l:libsqlite3.so.0", "-lpthread")
		if output, err := compile.CombinedOutput(); err != nil {
			testenv.Missing(t, testenv.Tools, "needs a shared SQLite library: %v: %s", err, output)
		}
		// The thread sanitizer needs a fixed memory layout, so disable address randomization.
		programs = append(programs, w.startProgram(sanitizer, "setarch", "-R", path, n.DB(testcluster.DatabaseName), so))
	}
	for _, p := range programs {
		p.expectLine("ready")
		fmt.Fprintln(p.in)
		p.expectLine("written")
		testenv.Must(w.t, p.cmd.Wait())
	}
}

// sanitizerLibrary returns the path of a sanitizer's runtime, or skips the test if the compiler lacks it.
func sanitizerLibrary(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command("cc", "-print-file-name="+name).Output()
	path := strings.TrimSpace(string(out))
	if err != nil || !filepath.IsAbs(path) {
		testenv.Missing(t, testenv.Tools, "needs the C compiler's %s", name)
	}
	return path
}
