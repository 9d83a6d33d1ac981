package child

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStopsProcessesOutsideTheGroup(t *testing.T) {
	testenv.Tool(t, "setsid", "prlimit")
	const server = `setsid sh -c "echo \$\$ >> $notes; exec sleep 100"`
	halt := (*fixture).halt
	kill := func(b *fixture) { b.c.Kill(); b.halt() }
	crash := func(b *fixture) { _ = syscall.Kill(int(b.group.Load()), syscall.SIGKILL); _ = b.wait() }
	reload := func(b *fixture) {
		_ = syscall.Kill(os.Getpid(), syscall.SIGHUP)
		b.eventually("the restart", func() bool { return strings.Count(b.notes(), "up") == 2 })
		b.halt()
	}
	for name, c := range map[string]struct {
		command  string
		grace    time.Duration
		end      func(*fixture)
		survives bool
	}{
		"stop":            {server + " &", time.Hour, halt, false},
		"ignored SIGTERM": {"trap '' TERM; " + server + " &", time.Millisecond, halt, false},
		"kill":            {"trap '' TERM; " + server + " &", time.Hour, kill, false},
		"crash":           {server + " &", time.Hour, crash, false},
		"daemon":          {"(" + server + " &);", time.Hour, halt, true},
		"daemon, crash":   {"(" + server + " &);", time.Hour, crash, false},
		"prlimit, crash":  {"(prlimit --locks=unlimited " + server + " &);", time.Hour, crash, true},
		"reload":          {"[ -s $notes ] || " + server + " &", time.Hour, reload, false},
		"daemon, reload":  {"[ -s $notes ] || (" + server + " &);", time.Hour, reload, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, c.grace, c.command+" until [ -s $notes ]; do sleep 0.01; done; "+loop)
			b.c.Want(Goal{Runs: true})
			b.awaitLine("up")
			pid, err := strconv.Atoi(strings.Fields(b.notes())[0])
			if err != nil {
				t.Fatal(err)
			}
			c.end(b)
			survives := proctree.Get(pid).Runs()
			if survives {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			if survives != c.survives {
				t.Errorf("the server survives: %t", survives)
			}
		})
	}
}

// Like supervisord, the manager runs its worker in another process group, and stops it with a signal of its choice.
func TestProcessManagerStopsItsOwnChildren(t *testing.T) {
	testenv.Tool(t, "setsid")
	b := newFixture(t, time.Hour, `(trap 'trap "" TERM; sleep 0.1; kill -USR1 $!; wait; exit' TERM
		setsid sh -c "trap 'echo graceful >> $notes; exit' USR1; `+loop+`" & wait) & wait`)
	b.c.Want(Goal{Runs: true})
	b.awaitLine("up")
	b.halt()
	if got := b.notes(); got != "up\ngraceful\n" {
		t.Errorf("the worker wrote %q", got)
	}
}

func TestEachProcessGetsOneSIGTERM(t *testing.T) {
	// The server notes each signal. Its cleanup outlasts the shell, and fails if it gets a signal too.
	const server = `(trap 'echo signal >> $notes; stop=1' TERM; echo up >> $notes
		until [ $stop ]; do sleep 0.01; done
		sh -c "echo cleaning >> $notes; while [ -e /proc/$$ ]; do sleep 0.01; done; sleep 0.05" && echo clean >> $notes) &
		await() { until grep -qs $1 $notes; do sleep 0.01; done; }
		`
	for name, c := range map[string]struct {
		shell string
		end   func(*fixture)
	}{
		"stop":     {"trap 'await cleaning; exit' TERM; await up; echo ready >> $notes; wait", (*fixture).halt},
		"own exit": {"await up; echo ready >> $notes", func(b *fixture) { _ = b.wait() }},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, time.Hour, server+c.shell)
			b.c.Want(Goal{Runs: true})
			b.awaitLine("ready")
			c.end(b)
			if got, want := b.notes(), "up\nready\nsignal\ncleaning\nclean\n"; got != want {
				t.Errorf("the processes wrote %q, want %q", got, want)
			}
		})
	}
}

func TestOrphanThatStartsDuringAStopGetsSIGTERM(t *testing.T) {
	b := newFixture(t, time.Hour, "trap 'trap - TERM; sleep 100 & exit' TERM; "+loop)
	b.c.Want(Goal{Runs: true})
	b.awaitLine("up")
	b.halt()
}
