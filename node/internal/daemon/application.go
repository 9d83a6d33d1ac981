package daemon

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/api"
)

// RestartApp implements [httpapi.Backend].
func (n *Node) RestartApp(ctx context.Context, req api.RestartApp, report func(api.RestartStep)) api.RestartStep {
	return rollout.Run(ctx, n.deployer, n.cfg.Name, req, report)
}

// recordHandover notes in the data directory that this node gave up the primary role in order to shut down.
//
// After an upgrade, this host may be the only one with a new database migration. Only the primary can run
// migrations, so the note lets the node take the role back; see [once.Reclaimer].
func (n *Node) recordHandover() {
	if err := once.RecordHandover(n.cfg.DataDir, n.cluster.ID(), n.cluster.State().Primary.Epoch); err != nil {
		n.log.Warn("cannot record the handover; after the restart, lsnode once will not take the primary role back", "error", err)
	}
}

// execOnceHost is the [once.Host] for migrations that the node's own application (--exec) requests with "lsnode
// once". Unlike onceHost, it waits until the application is ready to write, and it can ask for the primary role
// in order to run a migration.
type execOnceHost struct{ onceHost }

// Term returns the epoch in which this node is primary, and a channel that is closed when the node loses that
// role.
//
// The boolean result reports whether a task such as a migration may start now. It is false until the databases
// are writable. It is also false while a promotion or a failed deploy has yet to stop the application, because that
// would interrupt the task.
func (h execOnceHost) Term() (epoch uint64, over <-chan struct{}, ok bool) {
	epoch, over, ok = h.onceHost.Term()
	return epoch, over, ok && h.app.MayMigrate(epoch)
}

// HoldWrites implements [once.Host].
func (h execOnceHost) HoldWrites(ctx context.Context) (end func()) { return h.proxies.HoldWrites(ctx) }

// PrimaryCalls implements [once.Host].
func (h execOnceHost) PrimaryCalls() []once.Call { return h.app.PrimaryCalls() }

// Deploying implements [once.Host].
func (h execOnceHost) Deploying() bool { return h.app.Deploying() }

// Reclaimer implements [once.Host].
func (h execOnceHost) Reclaimer() once.Reclaimer { return h }

// Successor implements [once.Reclaimer].
func (h execOnceHost) Successor() uint64 {
	return once.ReadHandover(h.cfg.DataDir, h.cluster.ID())
}

// Eligible implements [once.Reclaimer].
func (h execOnceHost) Eligible() bool {
	return !h.cfg.NoPromote && !h.cfg.Nonvoter && slices.Contains(h.cluster.Voters(), h.cluster.Self())
}

// Reclaim implements [once.Reclaimer].
func (h execOnceHost) Reclaim(ctx context.Context) error {
	if !h.app.NoteRoleRequest() {
		return errors.New("this node has already requested a switchover")
	}
	if err := once.ForgetHandover(h.cfg.DataDir); err != nil {
		return err
	}
	h.log.Info("taking the primary role, so that lsnode once can run the new release's command")
	return h.cluster.Switchover(ctx, h.cluster.Self())
}
