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

// recordHandover records in the data directory that this node gave up the primary role because it is
// stopping. After the restart, "lsnode once" uses the record to take the role back. See [once.Reclaimer].
func (n *Node) recordHandover() {
	if err := once.RecordHandover(n.cfg.DataDir, n.cluster.ID(), n.cluster.State().Primary.Epoch); err != nil {
		n.log.Warn("cannot record the handover; after the restart, lsnode once will not take the primary role back", "error", err)
	}
}

// execOnceHost is the [once.Host] for "lsnode once" requests that come from the application that this node
// supervises (--exec).
type execOnceHost struct{ onceHost }

// Term returns the epoch of this node's term as primary, and a channel that is closed when the term ends. The
// ok result is false unless this node is primary with writable databases. It is also false while the supervised
// application awaits the restart that follows a promotion, because that restart would interrupt the "lsnode
// once" command.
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
