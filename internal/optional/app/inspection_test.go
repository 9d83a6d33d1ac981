package app

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A pipe without a writer takes the place of a list that needs minutes to read.
func TestPromotionRestartsTheApplicationIfTheListOfLocksIsSlow(t *testing.T) {
	testenv.Extended(t, "waits in real time")
	python := testenv.Python(t)
	if !testenv.InContainer(t) {
		return
	}
	dir := t.TempDir()
	listening, pipe := filepath.Join(dir, "listening"), filepath.Join(dir, "locks")
	f := newRestartFixture(t, func(c *config.Config) {
		c.ExecOn, c.ExecRestart = config.ExecAlways, config.RestartAuto
		c.Exec = "exec " + python + ` -I -c 'import socket, sys; s = socket.create_server(("127.0.0.1", 0)); ` +
			`open(sys.argv[1], "w").close(); s.accept()' ` + listening
	})
	testenv.Succeeds(t, "the application listens", func() error { _, err := os.Stat(listening); return err })
	testenv.Succeeds(t, "an inspection finds no reason for a restart", func() error {
		_, err := f.awaitConnections(t.Context(), f.pid())
		return err
	})

	testenv.Must(t, syscall.Mkfifo(pipe, 0o600))
	testenv.Must(t, syscall.Mount(pipe, "/proc/locks", "", syscall.MS_BIND, ""))
	defer syscall.Unmount("/proc/locks", syscall.MNT_DETACH)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f.Supervisor.promote(ctx, 2)
	testenv.Eventually(t, "the application is restarted", func() bool { return f.StartedFor(2) })
}
