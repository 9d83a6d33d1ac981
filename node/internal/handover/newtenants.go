package handover

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// awaitNewTenants waits for the registration of the tenants that exist now, for at most handoverTimeout. It does not
// wait if the writers are blocked.
func (h *Coordinator) awaitNewTenants(ctx context.Context, r *role.Session) {
	if r.Phase.Blocked() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for _, name := range h.Strays.Adopting(ctx) {
		for len(h.Strays.Adopting(ctx, name)) > 0 && backoff.Sleep(ctx, 5*time.Millisecond) {
		}
	}
}

// checkNoNewTenant returns an error if a switchover would leave a tenant on this node alone. A stop cannot wait for a
// pause in the signups, so it hands over anyway, and reports those tenants at its exit.
func (h *Coordinator) checkNoNewTenant(ctx context.Context) error {
	if h.notice.stopping() {
		return nil
	}
	if names := h.Strays.Adopting(ctx); len(names) > 0 {
		return fmt.Errorf("the new database %s is not replicated yet; try again, and pause signups if this recurs", names[0])
	}
	return ctx.Err()
}

// checkNoneStranded returns an error if this node exits with a tenant that may be on this host alone. A removed node only
// logs that, because a restart would not help.
func (h *Coordinator) checkNoneStranded() error {
	ctx, cancel := context.WithTimeout(context.Background(), h.CloseTimeout())
	defer cancel()
	err := h.Strays.CheckExit(ctx)
	if err != nil && h.Cluster.Removal() != nil {
		h.Logger.Warn("this node is no longer a member, and has files that the cluster lacks; copy them to the primary", "error", err)
		return nil
	}
	return err
}
