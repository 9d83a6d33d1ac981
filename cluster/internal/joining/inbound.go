package joining

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	// inboundAttempts is how often the leader tries to connect to a node before it reports a failure.
	inboundAttempts = 2
	// inboundTimeout limits all of those attempts together.
	inboundTimeout = 4 * time.Second
)

// checkInbound runs on the leader. It connects to a node that has just contacted the cluster, and returns
// [member.ErrNoInbound] if that fails. Raft needs connections in this direction. Gossip cannot detect their
// absence, because NAT and stateful firewalls let its responses through.
func (j *Joining) checkInbound(ctx context.Context, n state.Node) (err error) {
	if n.ID == j.member.Self() {
		return nil
	}
	calling, cancel := context.WithTimeout(ctx, inboundTimeout)
	defer cancel()
	for range inboundAttempts {
		// Only a failed dial counts. A response that is merely late proves that the connection exists.
		err = j.member.CallAddress(calling, member.At(n), member.MethodPing, member.Empty{}, nil)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !errors.Is(err, rpc.ErrUnreachable) && !errors.Is(err, rpc.ErrLost) || calling.Err() != nil {
			return nil
		}
	}
	return fmt.Errorf("%w: %s cannot connect to %s at %s (%v); open that port (TCP and UDP) to the members, "+
		"or start the node with --advertise HOST:PORT. A host that accepts no connections, as behind NAT, "+
		"can run an archive replica (lsnode restore --follow), which needs no inbound connection and no cluster token",
		member.ErrNoInbound, j.member.Name(), n.Name, n.Address, err)
}

// announceResponse is the leader's response to an announcement.
type announceResponse struct {
	member.Progress
	// NoInbound explains why the leader cannot connect to the announcing node. It is empty if the leader can.
	NoInbound string `json:"noInbound,omitempty"`
}

// noInboundMessage is logged by a node to which the leader cannot connect.
const noInboundMessage = "the cluster cannot connect to this node, so it cannot replicate"

// noteInbound records the result of the leader's attempt to connect to this node, and logs a failure at most
// once per announceWarnInterval. An empty argument means success.
func (j *Joining) noteInbound(failure string) {
	j.noInbound.Store(failure != "")
	if failure != "" && time.Since(j.warnedInbound) > announceWarnInterval {
		j.warnedInbound = time.Now()
		j.config.Logger.Warn(noInboundMessage, "address", j.member.Address(), "error", failure)
	}
}

// NoInbound reports whether the leader's last attempt to connect to this node failed, and no leader has
// contacted this node since.
func (j *Joining) NoInbound() bool { return j.noInbound.Load() && j.member.Raft.Leader() == "" }
