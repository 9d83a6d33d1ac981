//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// errDatabaseName means that a --db flag has another name for a database than the cluster has.
var errDatabaseName = errors.New("wrong database name")

// checkNames returns an error if the node reports a misnamed database, or has yet to compare the names.
func (h host) checkNames(st api.Status) error {
	for _, p := range st.Problems {
		switch {
		case p.Code != health.CodeDatabaseName:
		case p.Transient:
			return errors.New(h.cli.Printable(p.Message))
		default:
			return fmt.Errorf("%w: %s", errDatabaseName, h.cli.Printable(p.Message+"; "+p.Remedy))
		}
	}
	return nil
}
