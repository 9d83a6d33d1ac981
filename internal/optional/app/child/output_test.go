package child

import (
	"bufio"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// runScript runs a shell script with the given outputs, and fails the test if the script fails or hangs.
func runScript(t *testing.T, o outputs, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", script)
	cmd.Stdout, cmd.Stderr = o.stdout, o.stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := o.closeWriteEnds(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		_ = cmd.Process.Kill()
		t.Fatal("it waits for who reads its output")
	}
	o.close()
}

// The application keeps running if its output is not read, or if the reader has exited.
func TestOutputWithoutReader(t *testing.T) {
	testenv.Extended(t, "is slow")
	logger := slog.New(slog.DiscardHandler)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	o, err := openOutputs(w, w, nil, logger)
	if err != nil {
		t.Fatal(err)
	}
	if o.stdout != o.stderr {
		t.Error("what goes to one pipe comes by two")
	}
	runScript(t, o, "head -c 10000000 /dev/zero | tr '\\0' '\\n'")
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	if o, err = openOutputs(w, w, nil, logger); err != nil {
		t.Fatal(err)
	}
	runScript(t, o, "echo one; echo two >&2")
}

// In this test, the node's stdout is a pipe with an active reader, and its stderr is a regular file. The reader
// must receive all of the application's stdout. The application must inherit the stderr file directly, without
// a relay.
func TestOutputIsRead(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	o, err := openOutputs(w, file, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if o.stderr != file {
		t.Error("a file is copied to")
	}
	text := make(chan string)
	go func() {
		all, _ := io.ReadAll(bufio.NewReader(r))
		text <- string(all)
	}()
	runScript(t, o, "seq 100000; echo error >&2")
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if got := <-text; strings.Count(got, "\n") != 100000 || !strings.HasSuffix(got, "\n100000\n") {
		t.Errorf("%d lines of 100000", strings.Count(got, "\n"))
	}
	if got, err := os.ReadFile(file.Name()); err != nil || string(got) != "error\n" {
		t.Errorf("in the file is %q, %v", got, err)
	}
}
