package child

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStopWithDaemons(t *testing.T) {
	testenv.Tool(t, "setsid", "prlimit")
	stop := func(b *fixture) { b.c.StopWithDaemons(); b.halt() }
	nextRun := func(b *fixture) {
		b.c.Want(Goal{Runs: true, Epoch: 2})
		b.eventually("the next run", func() bool { return strings.Count(b.notes(), "up") == 2 })
	}
	afterManyRuns := func(b *fixture) {
		const unusedPID = 1 << 22
		for i := range pruneOriginsAt {
			b.c.set(func() { b.c.daemons.addOrigin(unusedPID + i) })
		}
		nextRun(b)
		b.c.set(func() {
			if got := len(b.c.daemons.origins); got != 2 {
				b.t.Errorf("%d runs are recorded, want the daemon's and the current one", got)
			}
		})
		stop(b)
	}
	for name, c := range map[string]struct {
		prefix   string
		grace    time.Duration
		end      func(*fixture)
		survives bool
	}{
		"daemon":          {"", time.Hour, stop, false},
		"prlimit":         {"prlimit --locks=unlimited", time.Hour, stop, true},
		"ignored SIGTERM": {"trap '' TERM;", time.Millisecond, stop, false},
		"kill":            {"trap '' TERM;", time.Hour, func(b *fixture) { b.halt(); b.c.StopWithDaemons(); b.c.Kill(); b.halt() }, false},
		"earlier run":     {"", time.Hour, func(b *fixture) { nextRun(b); stop(b) }, false},
		"many runs":       {"", time.Hour, afterManyRuns, false},
		"immediate start": {"", time.Hour, func(b *fixture) { b.c.StopWithDaemons(); nextRun(b) }, false},
		"shutdown":        {"", time.Hour, func(b *fixture) { b.c.StopWithDaemons(); b.stop(); _ = b.wait() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, c.grace, "[ -s $notes ] || ("+c.prefix+` setsid -f sh -c "echo \$\$ >> $notes; exec sleep 100" >/dev/null 2>&1)
				until [ -s $notes ]; do sleep 0.01; done; `+loop)
			b.c.Want(Goal{Runs: true})
			b.awaitLine("up")
			pid, err := strconv.Atoi(strings.Fields(b.notes())[0])
			testenv.Must(t, err)
			c.end(b)
			survives := proctree.Get(pid).Runs()
			if survives {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			if survives != c.survives {
				t.Errorf("the daemon survives: %t, want %t", survives, c.survives)
			}
		})
	}
}
