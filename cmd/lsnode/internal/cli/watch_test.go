package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// updateStatus modifies the status that the fake node reports.
func (n *fakeNode) updateStatus(change func(st *api.Status)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.status)
}

// startWatch starts "lsnode status --watch" as a separate process. Its standard output goes to the given
// file or, if that is nil, to the returned buffer.
func startWatch(t *testing.T, out *os.File, args ...string) (cmd *exec.Cmd, shown *output) {
	t.Helper()
	shown = new(output)
	cmd = exec.Command(os.Args[0], append([]string{"status", "--watch=100ms"}, args...)...)
	cmd.Env = append(os.Environ(), asProgram+"=1", "TERM=xterm", "NO_COLOR=")
	cmd.Stdout, cmd.Stderr = shown, os.Stderr
	if out != nil {
		cmd.Stdout = out
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd, shown
}

// interrupt sends SIGINT and expects exit status 0.
func interrupt(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("after SIGINT: %v", err)
	}
}

// If its output is not a terminal, "status --watch" prints each change of status once.
func TestWatchWritesChanges(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	cmd, shown := startWatch(t, nil, "--json", "--data-dir", n.dataDir)
	count := func(want int) func(context.Context) error {
		return func(context.Context) error {
			if got := strings.Count(shown.String(), "\n"); got != want {
				return errors.New(shown.String())
			}
			return nil
		}
	}
	await(t, "the first status", count(1))
	n.updateStatus(func(st *api.Status) { st.Role = api.RoleFenced })
	await(t, "a change", count(2))
	interrupt(t, cmd)
	var last api.Status
	lines := strings.Split(strings.TrimSpace(shown.String()), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil || len(lines) != 2 || last.Role != api.RoleFenced {
		t.Errorf("%d lines, the last %+v, %v", len(lines), last, err)
	}
}

// "status --watch" prints the status again after a commit, but not if only the replication lag or the age of
// the archive backlog has changed. Comparing two statuses does not modify them.
func TestWatchIgnoresClocks(t *testing.T) {
	t.Parallel()
	for _, asJSON := range []bool{false, true} {
		var b bytes.Buffer
		v := &appendView{w: &b, json: asJSON}
		st := tableStatus()
		st.Archive.Databases = []api.ArchiveDatabase{{Name: "app", Backlog: 1}}
		frames := func(step string, want int) {
			t.Helper()
			if err := v.show(st); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(b.String(), "refused"); got != want {
				t.Errorf("JSON %t: after %s it was shown %d times, want %d", asJSON, step, got, want)
			}
		}
		frames("the first", 1)
		st.Databases[1].LagMS, st.Archive.Databases[0].BacklogSeconds = 99, 99
		frames("a while", 1)
		st.Databases[1].TXID = "000000000000000b"
		frames("a commit", 2)
		if st.Databases[1].LagMS != 99 {
			t.Error("the status was changed")
		}
	}
}

// On a terminal, "status --watch" redraws the status in place and in color. On exit, it restores the cursor and
// line wrapping.
func TestWatchRedrawsTerminal(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	pty, end := openPTY(t)
	cmd, _ := startWatch(t, end, "--data-dir", n.dataDir)
	shown, read := new(output), make(chan struct{})
	go func() { // This goroutine ends when the last writer closes the terminal.
		defer close(read)
		buf := make([]byte, 4096)
		for {
			k, err := pty.Read(buf)
			_, _ = shown.Write(buf[:k])
			if err != nil {
				return
			}
		}
	}()
	shows := func(want string) func(context.Context) error {
		return func(context.Context) error {
			if !strings.Contains(shown.String(), want) {
				return errors.New(shown.String())
			}
			return nil
		}
	}
	await(t, "the first status", shows(screenBegin+"\x1b[H"))
	await(t, "its headline", shows("n1 is primary."))
	await(t, "its colours", shows(green+"primary"+resetColor))
	n.updateStatus(func(st *api.Status) { st.Role = api.RoleFenced })
	await(t, "the change", shows("this node n1 ("+red+"fenced"+resetColor+")"))
	interrupt(t, cmd)
	_ = end.Close()
	<-read
	if got := shown.String(); !strings.HasSuffix(got, screenEnd) || strings.Count(got, "\x1b[2J") != 1 {
		t.Errorf("%q", got)
	}
}

// "status --watch" replaces lines that do not fit on the terminal with "… N more lines". If the node becomes
// unreachable, the screen shows both the error and the last status.
func TestWatchScreen(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	v := &screenView{w: &b, every: time.Second, height: func() int { return 6 }}
	if err := v.show(tableStatus()); err != nil {
		t.Fatal(err)
	}
	if err := v.showUnreachable(errors.New("no status\nconnection\rrefused")); err != nil {
		t.Fatal(err)
	}
	frames := strings.Split(b.String(), "\x1b[H")
	if len(frames) != 3 || strings.Count(frames[1], "\n") != 5 || !strings.Contains(frames[1], "more lines") ||
		!strings.Contains(frames[2], "no status; connection?refused; retrying") || !strings.Contains(frames[2], "n1 is primary") {
		t.Errorf("%q", frames)
	}
}

// watch fails if the node is unreachable at the start, but retries if it becomes unreachable later.
func TestWatchNodeAway(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errOut bytes.Buffer
	a := &app{ctx: ctx, out: &out, err: &errOut}
	away := errors.New("away\x1b")
	err := a.watch(time.Millisecond, &appendView{w: &out, err: &errOut}, func() (api.Status, error) { return api.Status{}, away })
	if !errors.Is(err, away) {
		t.Errorf("never there: %v", err)
	}
	calls := 0
	err = a.watch(time.Millisecond, &appendView{w: &out, err: &errOut}, func() (api.Status, error) {
		switch calls++; calls {
		case 1, 4:
			return api.Status{Cluster: "c1", Epoch: uint64(calls)}, nil
		case 5:
			cancel()
		}
		return api.Status{}, away
	})
	if err != nil || strings.Count(out.String(), "cluster c1") != 2 || errOut.String() != "lsnode: away?; retrying\n" {
		t.Errorf("%v, stdout %s, stderr %s", err, out.String(), errOut.String())
	}
}

func TestWatchInterval(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--watch=1ms":   "--watch: expected an interval of at least 100ms",
		"--watch 1ms":   "--watch: expected an interval of at least 100ms",
		"--watch soon":  `such as 2s, but got "soon"`,
		"--watch":       "refused",
		"--watch 2s":    "refused",
		"--watch=500ms": "refused",
	} {
		got := call(t, nil, nil, append([]string{"status", "--http", "127.0.0.1:1"}, strings.Fields(args)...)...)
		if got.code == 0 || !strings.Contains(got.err, want) {
			t.Errorf("%s: %+v, want %q", args, got, want)
		}
	}
}
