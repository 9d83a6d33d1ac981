package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// isNew reports whether the term has yet to open an unregistered database. Files that the term has rejected, or that may
// be older than the term, do not count.
func (n *Node) isNew(r *role.Session, d *database.Database) bool {
	return d.Progress.NotCreated() || d.Progress.Opening() && n.registry.AppearedAt(d.Path).After(r.Began)
}

// awaitsRegistration reports whether the term is about to register a database that has commits.
func (n *Node) awaitsRegistration(ctx context.Context, r *role.Session, name string) bool {
	if n.cluster.State().IsRegistered(name) {
		return false
	}
	d, err := n.databases.Get(name) // with Peek, closing a second handle would drop the locks of the term's own
	// Unadopted turns false when the database is logged, so the log is checked second.
	return err == nil && n.isNew(r, d) && (d.Unadopted(ctx) || !n.shared.TXLog.Last(name).IsZero())
}

// awaitNewTenants waits for the registration of the tenants that exist now, for at most handoverTimeout. It does not
// wait if the writers are blocked.
func (n *Node) awaitNewTenants(ctx context.Context, r *role.Session) {
	if r.Phase.Blocked() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	_ = n.registry.Discover() // the watcher logs a failure
	for _, name := range n.databases.Names() {
		for n.awaitsRegistration(ctx, r, name) && backoff.Sleep(ctx, 5*time.Millisecond) {
		}
	}
}

// checkNoNewTenant returns an error if a switchover would leave a tenant on this node alone. A stop cannot wait for a
// pause in the signups, so it hands over anyway, and reports those tenants at its exit.
func (n *Node) checkNoNewTenant(ctx context.Context, r *role.Session) error {
	if n.notice.stopping() {
		return nil
	}
	_ = n.registry.Discover() // the watcher logs a failure
	names := n.databases.Names()
	if i := slices.IndexFunc(names, func(name string) bool { return n.awaitsRegistration(ctx, r, name) }); i >= 0 {
		return fmt.Errorf("the new database %s is not replicated yet; try again, and pause signups if this recurs", names[i])
	}
	return ctx.Err()
}
