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
// The shutdown may be for an upgrade of the application on this host. The note lets the restarted node become
// primary again and run the upgrade's migration; see [once.Reclaimer].
func (n *Node) recordHandover() {
	if err := once.RecordHandover(n.cfg.DataDir, n.cluster.ID(), n.cluster.State().Primary.Epoch); err != nil {
		n.log.Warn("cannot record the handover; after the restart, lsnode once will not take the primary role back", "error", err)
	}
}

// execOnceHost is the [once.Host] for "lsnode once" requests that come from the application that this node
// supervises (--exec).
type execOnceHost struct{ onceHost }

// Term returns the epoch in which this node is primary, and a channel that is closed when the node loses that
// role.
//
// The ok result is true if a task such as a migration may start now. That requires writable databases, and no
// pending restart of the application for this epoch, which would interrupt the task.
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
