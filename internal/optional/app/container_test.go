package app

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// commandWithDaemon returns a command that starts a daemon, and a function that waits for the daemon's ID.
func commandWithDaemon(t *testing.T, prefix string) (command string, awaitPID func() int) {
	path := filepath.Join(t.TempDir(), "pid")
	return "echo $(setsid -f " + prefix + "sh -c 'echo $$; exec sleep 100 >&- 2>&-') >" + path + "; exec sleep 100", func() (pid int) {
		testenv.Succeeds(t, "the daemon starts", func() (err error) {
			text, _ := os.ReadFile(path)
			pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
			return err
		})
		return pid
	}
}

func TestHandoverStopsDaemonsOnlyAsProcess1WithExecOnPrimary(t *testing.T) {
	if !testenv.InContainer(t) {
		return
	}
	for name, c := range map[string]struct {
		on                 string
		otherInit, survive bool
	}{
		"primary only": {on: config.ExecPrimary},
		"always":       {on: config.ExecAlways, survive: true},
		"another init": {on: config.ExecPrimary, otherInit: true, survive: true},
	} {
		t.Run(name, func(t *testing.T) {
			server, serverDaemon := commandWithDaemon(t, "")
			worker, workerDaemon := commandWithDaemon(t, "")
			f := newRestartFixture(t, func(cfg *config.Config) { cfg.Exec, cfg.ExecPrimary, cfg.ExecOn = server, worker, c.on })
			if c.otherInit {
				f.isInit = false
			}
			daemons := map[string]int{"application": serverDaemon()}
			f.intent.kept.Store(1)
			f.updateWorker(func(facts *workerFacts) { facts.epoch = 1 })
			daemons["job worker"] = workerDaemon()
			testenv.Must(t, f.HaltJobs(t.Context(), 1, time.Minute, f.Config.StopTimeout()))
			f.Halt(t.Context())
			for owner, pid := range daemons {
				// A zombie counts, because it passes a start script's check of a PID file.
				if exists := proctree.Get(pid).State != ""; exists != c.survive {
					t.Errorf("the daemon of the %s exists: %t, want %t", owner, exists, c.survive)
				}
			}
		})
	}
}

func TestRefusedSignalIsAFault(t *testing.T) {
	testenv.Extended(t, "waits for a process that cannot be killed")
	if !testenv.InContainer(t, "kill") {
		return
	}
	command, awaitPID := commandWithDaemon(t, testenv.AsNobody)
	f := newRestartFixture(t, func(cfg *config.Config) { cfg.Exec, cfg.ExecStopTimeout = command, time.Millisecond })
	want := "process " + strconv.Itoa(awaitPID())
	f.Halt(t.Context())
	if err := f.checkSignals(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the fault is %v, want one that names %s", err, want)
	}
}
