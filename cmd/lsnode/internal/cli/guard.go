//go:build linux && cgo

package cli

import (
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/internal/core/database/guard"
)

// guardCmd runs the guard: a process that each node starts, and that blocks writes to the databases if the
// node dies or hangs. The --data-dir flag lets an operator see in a process listing which node a guard
// belongs to.
type guardCmd struct {
	DataDir string `help:"The node's data directory." placeholder:"DIR"`
}

// Run implements "lsnode guard".
func (c *guardCmd) Run(a *app) error {
	// The guard must outlive its node in order to block writes to the databases. It therefore ignores the
	// signals that are sent to all processes of a service or terminal. The guard exits on its own once the node
	// is gone and no work remains.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	a.unblockStderr()
	log := a.logger().With(slog.Int("guard_pid", os.Getpid()))
	err := guard.Watch(c.DataDir, log)
	if errors.Is(err, guard.ErrNotStarted) {
		return usageError{err}
	}
	return err
}

// guardCommand returns the command line of the guard, a process that makes the databases read-only if the node
// crashes or hangs. The path /proc/self/exe refers to the node's own binary, even if an upgrade has since
// replaced the file.
func guardCommand(dataDir, level string) []string {
	return []string{"/proc/self/exe", "guard", "--data-dir", dataDir, "--log-level", level}
}
