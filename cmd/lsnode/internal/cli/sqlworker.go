//go:build linux && cgo

package cli

import (
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/internal/optional/sql/engine"
)

// sqlWorkerCmd runs the worker process that a node starts on demand to execute clients' SQL.
type sqlWorkerCmd struct{}

// Run implements "lsnode sql-worker".
func (*sqlWorkerCmd) Run(*app) error {
	// Ignore signals sent to all processes of a service or terminal: the parent node decides when this worker
	// stops.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	if err := engine.Main(); err != nil {
		return usageError{err}
	}
	return nil
}
