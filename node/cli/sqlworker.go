//go:build linux && cgo

package cli

import (
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/node/internal/sql/engine"
)

// sqlWorkerCmd runs the worker process that a node starts on demand to execute clients' SQL.
type sqlWorkerCmd struct{}

// Run implements "lsnode sql-worker".
func (*sqlWorkerCmd) Run(*app) error {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // the node stops the worker itself
	if err := engine.Main(); err != nil {
		return usageError{err}
	}
	return nil
}
