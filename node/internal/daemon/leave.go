package daemon

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/node/api"
)

// Leave implements [httpapi.Backend]. It refuses while a tenant may be on this node alone.
func (n *Node) Leave(ctx context.Context) error {
	// Signups continue until the handover, so a primary can only check afterwards.
	return toAPIError(n.cluster.LeaveIf(ctx, func() error {
		if err := n.strays.CheckLeave(ctx); err != nil {
			return fmt.Errorf("%w: %w; to drop this node anyway, run lsnode remove %s on another host", api.ErrRefused, err, n.cfg.Name)
		}
		return nil
	}))
}
