//go:build linux && cgo

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The commands of docs/quick-start.md succeed and print the lines shown after them. They run in one shell
// without pauses, as if the user had pasted them. The test substitutes the binary and free ports.
func TestQuickStart(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	page, err := os.ReadFile("../../docs/quick-start.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Three nodes in a shell\n")
	section, _, _ = strings.Cut(section, "\n## ")
	const separator = "@@@\n"
	var script string
	var wants []string // the expected lines of each block of commands
	for _, block := range regexp.MustCompile("(?ms)^```(shell|text)\n(.*?)^```$").FindAllStringSubmatch(section, -1) {
		if block[1] == "shell" {
			script, wants = script+block[2]+"echo "+separator, append(wants, "")
		} else {
			wants[len(wants)-1] = block[2]
		}
	}
	if strings.Join(wants, "") == "" {
		t.Fatal("the quick start has no commands with output")
	}
	out := runQuickStart(t, script)
	printed := strings.Split(out, separator)
	for i, want := range wants {
		for line := range strings.Lines(want) {
			var found bool
			if _, printed[i], found = strings.Cut(printed[i], strings.TrimSpace(line)); !found {
				t.Fatalf("block %d does not print %q:\n%s", i+1, line, out)
			}
		}
	}
	if !regexp.MustCompile(`\bn[23] after n1\b`).MatchString(out) {
		t.Errorf("the history shows no failover:\n%s", out)
	}
}

// runQuickStart runs script in a shell that stops at the first failure, and returns its output.
func runQuickStart(t *testing.T, script string) string {
	t.Helper()
	binary, err := testcluster.Build(t.Context(), "../..")
	if err != nil {
		t.Fatal(err)
	}
	free, err := ports.Free(6)
	if err != nil {
		t.Fatal(err)
	}
	// The shell's wait returns the status of the killed node, which is not a failure of the quick start.
	prelude := "set -e\nwait() { command wait \"$@\" || [ $? = 137 ]; }\n"
	for i, port := range []int{7401, 7402, 7403, 7481, 7482, 7483} {
		prelude += fmt.Sprintf("port%d=%d\n", port, free[i])
	}
	const build = `go build -o "$dir" ./cmd/lsnode`
	if !strings.Contains(script, build) {
		t.Fatalf("the quick start does not run %s", build)
	}
	script = strings.Replace(script, build, `ln -s "$BINARY" "$dir/lsnode"`, 1)
	script = regexp.MustCompile(`127\.0\.0\.1:(\S+?)([ ;\n])`).ReplaceAllString(script, "127.0.0.1:$$((port$1))$2")

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	cmd := exec.CommandContext(ctx, "sh", "-c", prelude+script)
	// The commands assume that n1 stays primary. The long lease prevents a failover when other tests stall it.
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "BINARY=" + binary, "LSNODE_TIMING=wan"}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes, which may have exited
		}
		logs, _ := filepath.Glob(filepath.Join(dir, "*", "n?.log"))
		for _, log := range logs {
			text, _ := os.ReadFile(log)
			t.Logf("%s:\n%s", log, text)
		}
		t.Fatalf("quick start: %v\n%s", err, out)
	}
	t.Log(string(out))
	return string(out)
}
