package testcluster_test

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestJobGetsLongGraceOnlyWhereNothingElseLimitsIt runs a job that needs more than 5 s after SIGTERM, and less than 30 s.
func TestJobGetsLongGraceOnlyWhereNothingElseLimitsIt(t *testing.T) {
	if !long() {
		t.Skip("waits for jobs of several seconds; set LSNODE_LONG=1")
	}
	t.Parallel()
	free, err := ports.Free(7)
	testenv.Must(t, err)
	proxyToClosedPort := func(listen []int) func(int) []string {
		return func(node int) []string {
			return []string{"--proxy", fmt.Sprintf("127.0.0.1:%d=127.0.0.1:%d", listen[node], free[6])}
		}
	}
	for name, c := range map[string]struct {
		steps    string
		systemd  bool
		args     func(node int) []string
		finishes bool
	}{
		"deploy":                      {steps: "restart-app", finishes: true},
		"stop by systemd":             {steps: "stop", systemd: true, finishes: true},
		"stop without systemd":        {steps: "stop"},
		"switchover":                  {steps: "switchover", finishes: true},
		"switchover in an outage":     {steps: "switchover", args: proxyToClosedPort(free[3:6])},
		"stop during a deploy":        {steps: "restart-app stop"},
		"switchover during a deploy":  {steps: "restart-app switchover", finishes: true},
		"stop while the site is down": {steps: "stop", systemd: true, args: proxyToClosedPort(free[:3])},
		"deploy with an explicit 5s":  {steps: "restart-app", args: func(int) []string { return []string{"--exec-stop-timeout", "5s"} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 2*time.Minute, testcluster.Options{Args: calm})
			log, seconds := w.notes(), 20
			if c.finishes {
				seconds = 7
			}
			for i, n := range w.Nodes {
				// Only the first worker has a job.
				n.Args = append(slices.Clip(n.Args), "--exec-primary", fmt.Sprintf(`test -e %[1]s && exec sleep 1000
					sleep 1000 &
					trap 'echo signaled >>%[1]s; sleep %[2]d && echo finished >>%[1]s; exit' TERM
					echo ready >>%[1]s; wait`, log.path, seconds))
				if c.args != nil {
					n.Args = append(n.Args, c.args(i)...)
				}
				if c.systemd {
					n.Env = append(slices.Clip(n.Env), "NOTIFY_SOCKET="+notifySocket(t, filepath.Join(w.Dir, n.Name+".notify")))
				}
			}
			testenv.Must(t, w.Start(w.ctx))
			log.await("ready")
			w.interruptJob(log, strings.Fields(c.steps))
			if finished := strings.Contains(log.read(), "finished"); finished != c.finishes {
				t.Errorf("the job finished: %t, want %t", finished, c.finishes)
			}
		})
	}
}

// interruptJob stops the primary, or runs a command there. It starts each step while the previous one waits for the job, and
// returns when the last one has succeeded.
func (w *world) interruptJob(log notes, steps []string) {
	primary := w.primary()
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	var done chan error
	for _, step := range steps {
		result := make(chan error, 1)
		done = result
		go func() { // ends with the node, or with w.ctx
			if step == "stop" {
				result <- primary.Terminate(time.Minute)
				return
			}
			_, err := primary.Run(w.ctx, step)
			result <- err
		}()
		log.await("signaled")
	}
	testenv.Must(w.t, <-done)
}

// notifySocket accepts a node's requests for more time until the test ends, as systemd does, and returns the path.
func notifySocket(t *testing.T, path string) string {
	socket, err := net.ListenPacket("unixgram", path)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, socket.Close()) })
	return path
}
