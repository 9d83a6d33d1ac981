package hook

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// fixture holds a Runner under test and the file that its commands write to.
type fixture struct {
	t      *testing.T
	r      *Runner
	out    string
	marker string
	stop   func()

	mu     sync.Mutex
	failed []string // guarded by mu
}

// newFixture starts a runner with the given commands, in which OUT stands for the output file.
func newFixture(t *testing.T, dir string, timeout time.Duration, commands map[Kind]string) *fixture {
	t.Helper()
	b := &fixture{t: t, out: filepath.Join(dir, "out"), marker: filepath.Join(dir, "marker")}
	for kind, command := range commands {
		commands[kind] = strings.ReplaceAll(command, "OUT", b.out)
	}
	var err error
	b.r, err = New(Config{Commands: commands, Timeout: timeout, Marker: b.marker, Ended: func(e Event, err error) {
		if err == nil {
			return
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.failed = append(b.failed, err.Error())
	}}, Event{Kind: Demote, Env: []string{"WHY=start"}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); b.r.Run(ctx) }()
	b.stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(b.stop)
	return b
}

// output stops the runner and returns what the commands have written.
func (b *fixture) output() string {
	b.t.Helper()
	b.stop()
	text, err := os.ReadFile(b.out)
	if err != nil && !os.IsNotExist(err) {
		b.t.Fatal(err)
	}
	return strings.Join(strings.Fields(string(text)), " ")
}

func (b *fixture) marked() bool {
	_, err := os.Stat(b.marker)
	return err == nil
}

func TestOrder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	told := filepath.Join(dir, "told")
	b := newFixture(t, dir, time.Minute, map[Kind]string{
		Promote:       "while ! test -e " + told + "; do sleep 0.01; done; echo $LSNODE_EVENT-$N >> OUT",
		Demote:        "echo $LSNODE_EVENT-$N >> OUT",
		PrimaryChange: "echo $LSNODE_EVENT-$N >> OUT",
	})
	for i, kind := range []Kind{Demote, Promote, PrimaryChange, Demote, Demote} {
		b.r.Enqueue(Event{Kind: kind, Env: []string{fmt.Sprint("N=", i)}})
	}
	// The promote hook blocks until this file exists. If Enqueue waited for hooks to finish, the test would
	// hang before this line.
	if err := os.WriteFile(told, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := b.output(), "promote-1 primary-change-2 demote-3"; got != want {
		t.Errorf("ran %q, want %q", got, want)
	}
	if b.marked() || b.failed != nil {
		t.Errorf("marked %v, failed %v", b.marked(), b.failed)
	}
}

// If a node is killed while it is primary, it runs the demote hook at its next start.
func TestDemoteAfterKill(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	commands := func() map[Kind]string { return map[Kind]string{Demote: "echo demoted $WHY >> OUT"} }
	b := newFixture(t, dir, time.Minute, commands())
	b.r.Enqueue(Event{Kind: Promote})
	if b.output(); !b.marked() {
		t.Fatal("no marker after a promotion")
	}
	b = newFixture(t, dir, time.Minute, commands())
	if got := b.output(); got != "demoted start" || b.marked() {
		t.Errorf("ran %q, marked %v", got, b.marked())
	}
	b = newFixture(t, dir, time.Minute, commands())
	if got := b.output(); got != "demoted start" {
		t.Errorf("told of it twice: %q", got)
	}
}

func TestTimeout(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	const timeout = 3 * time.Second // long enough for a command to start on a busy machine
	b := newFixture(t, t.TempDir(), timeout, map[Kind]string{
		Promote: "(sleep 60; echo late >> OUT) & echo $! >> OUT; wait",
		Demote:  "echo next >> OUT",
	})
	b.r.Enqueue(Event{Kind: Promote})
	b.r.Enqueue(Event{Kind: Demote})
	got := strings.Fields(b.output())
	if len(got) != 2 || got[1] != "next" {
		t.Fatalf("ran %q", got)
	}
	// The timeout must also have killed the command's child process.
	end := time.Now().Add(5 * time.Second)
	for alive(got[0]) && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
	}
	if alive(got[0]) {
		t.Errorf("process %s lives", got[0])
	}
	if len(b.failed) != 1 || !strings.Contains(b.failed[0], "killed after 3s") {
		t.Errorf("failed: %v", b.failed)
	}
}

// A hanging hook command must not delay shutdown indefinitely. Here the "promote" hook hangs, so the "demote"
// hook behind it in the queue never runs. The next Runner must queue the "demote" hook again.
func TestStopInTime(t *testing.T) {
	t.Parallel()
	marker := filepath.Join(t.TempDir(), "marker")
	config := Config{Commands: map[Kind]string{Promote: "exec sleep 600", Demote: "true"}, Timeout: time.Hour, Marker: marker, TimeLeft: func() time.Duration { return time.Millisecond }}
	r, err := New(config, Event{Kind: Demote})
	if err != nil {
		t.Fatal(err)
	}
	r.Enqueue(Event{Kind: Promote})
	r.Enqueue(Event{Kind: Demote})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r.Run(ctx)
	if r, err = New(config, Event{Kind: Demote}); err != nil || len(r.queue) != 1 {
		t.Errorf("at the next start %d events are told, %v", len(r.queue), err)
	}
}

// alive reports whether a process exists and is not a zombie.
func alive(pid string) bool {
	text, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	return !strings.HasPrefix(rest, "Z")
}

func TestFailure(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	b := newFixture(t, t.TempDir(), time.Minute, map[Kind]string{Promote: "echo no way >&2; exit 3", Demote: "sleep 60 & exit 0"})
	b.r.Enqueue(Event{Kind: Promote})
	// The demote command succeeds but leaves a background process, which must not count as a failure.
	b.r.Enqueue(Event{Kind: Demote})
	b.output()
	if want := []string{"run the promote hook: exit status 3"}; !slices.Equal(b.failed, want) {
		t.Errorf("failed %q, want %q", b.failed, want)
	}
}

func TestLines(t *testing.T) {
	var got []string
	l := &lineWriter{onLine: func(s string) { got = append(got, s) }}
	long := strings.Repeat("x", 1500)
	for _, part := range []string{"a\nb", "c\r\n\n", long + "\n", "end"} {
		if n, err := l.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatal(n, err)
		}
	}
	l.flush()
	if want := []string{"a", "bc", "", long[:1000], "end"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestNone(t *testing.T) {
	r, err := New(Config{Commands: map[Kind]string{Promote: ""}}, Event{})
	if r != nil || err != nil {
		t.Fatal(r, err)
	}
	r.Enqueue(Event{Kind: Promote})
	r.Run(t.Context())
}
