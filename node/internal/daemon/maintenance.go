package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/node/api"
)

// Pause implements [httpapi.Maintenance].
func (n *Node) Pause(ctx context.Context) error { return toAPIError(n.cluster.Pause(ctx)) }

// Resume implements [httpapi.Maintenance].
func (n *Node) Resume(ctx context.Context) error { return toAPIError(n.cluster.Resume(ctx)) }

// pauseStatus returns who paused failover and when, or nil if failover is not paused.
func (n *Node) pauseStatus() *api.Pause {
	p := n.cluster.State().Paused
	if p == nil {
		return nil
	}
	return &api.Pause{Since: p.Since.Format(time.RFC3339), By: p.By}
}

// Reseed implements [httpapi.Maintenance].
func (n *Node) Reseed(ctx context.Context, node string) error {
	m, ok := n.cluster.State().Find(node)
	if !ok {
		return fmt.Errorf("%w: %s", api.ErrUnknownNode, node)
	}
	if err := n.cluster.Call(ctx, m.ID, replication.MethodReseed, struct{}{}, nil); err != nil {
		if rpcErr, ok := errors.AsType[*rpc.Error](err); ok {
			return fmt.Errorf("%s: %w: %s", m.Name, api.ErrRefused, rpcErr.Message)
		}
		return fmt.Errorf("query node %s: %w", m.Name, err)
	}
	return nil
}
