//go:build linux && cgo

package cli

import (
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/node/internal/sql/engine"
)

// sqlWorkerCmd is the process that a running node starts when somebody sends it SQL.
type sqlWorkerCmd struct{}

// Run implements "lsnode sql-worker".
func (*sqlWorkerCmd) Run(*app) error {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // its node ends it
	if err := engine.Main(); err != nil {
		return usageError{err}
	}
	return nil
}
