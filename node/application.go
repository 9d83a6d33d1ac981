package node

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/app/once"
)

var (
	_ api.AppRestarter = (*Node)(nil)
	_ once.Reclaimer   = execOnceHost{}
)

// RestartApp implements [api.AppRestarter].
func (n *Node) RestartApp(ctx context.Context, req api.RestartApp, report func(api.RestartStep)) api.RestartStep {
	return n.deployer.Run(ctx, req, report)
}

// recordHandover notes in the data directory that this node gave up the primary role in order to shut down.
//
// The node may restart with a new database migration, and only the primary can run migrations. The note lets
// the node take the role back; see [once.Reclaimer].
func (n *Node) recordHandover() {
	if err := once.RecordHandover(n.cfg.DataDir, n.cluster.ID(), n.cluster.State().Primary.Epoch); err != nil {
		n.log.Warn("cannot record the handover; after the restart, lsnode once will not take the primary role back", "error", err)
	}
}

// execOnceHost adapts the node to the [once.Host] interface. It serves the "lsnode once" requests of the node's
// own application, which is started with --exec.
type execOnceHost struct{ onceHost }

// Term returns the epoch in which this node is primary, and a channel that is closed when the node loses that
// role.
//
// The ok result is true if a task such as a migration may start now. The databases must be writable. If the
// application is restarted after each promotion, that restart must also be over, or it would interrupt the
// task.
func (h execOnceHost) Term() (epoch uint64, over <-chan struct{}, ok bool) {
	epoch, over, ok = h.onceHost.Term()
	return epoch, over, ok && h.app.CanWrite(epoch)
}

// Successor implements [once.Reclaimer].
func (h execOnceHost) Successor() uint64 {
	if h.reclaimed.Load() {
		return 0
	}
	return once.ReadHandover(h.cfg.DataDir, h.cluster.ID())
}

// Eligible implements [once.Reclaimer].
func (h execOnceHost) Eligible() bool {
	return !h.cfg.NoPromote && !h.cfg.Nonvoter && slices.Contains(h.cluster.Voters(), h.cluster.Self())
}

// Reclaim implements [once.Reclaimer].
func (h execOnceHost) Reclaim(ctx context.Context) error {
	if h.reclaimed.Swap(true) {
		return errors.New("this node has already requested a switchover")
	}
	if err := once.ForgetHandover(h.cfg.DataDir); err != nil {
		return err
	}
	h.log.Info("taking the primary role back, so that lsnode once can run the new release's command")
	return h.cluster.Switchover(ctx, h.cluster.Self())
}
