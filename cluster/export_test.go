package cluster

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// ForgetInRaft performs only the first half of removing a member: it removes the member from the Raft
// configuration. The member list in the replicated cluster state is unchanged.
func (c *Cluster) ForgetInRaft(ctx context.Context, id string) error {
	since, err := c.Raft.Settled(ctx)
	if err != nil {
		return err
	}
	return c.Raft.Remove(ctx, id, since)
}

// Followed reports whether this node counts as present in the current primary's term.
func (c *Cluster) Followed() bool { return c.presence.Present(c.State().Timeline(), 0) }

// SetExpiry shortens the silence after which the primary removes an ephemeral replica.
func SetExpiry(c *Config, expiry time.Duration) { c.expiry = expiry }

// PresentIn reports whether this node counts as present in another node's term.
func (c *Cluster) PresentIn(epoch uint64) bool {
	return c.presence.Present(state.Timeline{Terms: []state.Term{{Epoch: epoch}}}, 0)
}

// RequestLease asks a node for one lease.
func (c *Cluster) RequestLease(ctx context.Context, node string, epoch uint64) error {
	_, err := c.renew(epoch)(ctx, node, c.Timing().Lease)
	return err
}

// RequestSustained returns the sustained epoch that a candidate takes from a node's response.
func (c *Cluster) RequestSustained(ctx context.Context, node string) (uint64, error) {
	d := &candidate{c: c}
	_, err := d.requestPositions(ctx, node)
	return d.sustained.Load(), err
}
