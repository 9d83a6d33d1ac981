package daemon

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/lsnode/lsnode/internal/sys/listener"
	"github.com/lsnode/lsnode/node/api"
)

// forwardProtocol is the node-to-node protocol by which a node passes an operator's HTTP request on to the
// primary. The cluster's RPCs are unsuitable, because they time out after a minute and a rollback can take an
// hour.
const forwardProtocol = "lsnode-forward/1"

// dialPrimary implements [httpapi.Config.DialPrimary].
func (n *Node) dialPrimary(ctx context.Context) (net.Conn, error) {
	primary := n.roles.Primary()
	switch primary {
	case n.cluster.Self():
		return nil, api.ErrIsPrimary
	case "":
		return nil, fmt.Errorf("%w; check \"lsnode status\" and retry", api.ErrNoPrimary)
	}
	conn, err := n.cluster.Dial(ctx, primary, forwardProtocol)
	if err != nil {
		return nil, fmt.Errorf("%w: connect to %s: %v; nothing was changed", api.ErrNoPrimary,
			n.cluster.State().Nodes[primary].Name, err)
	}
	return conn, nil
}

// serveForwarded passes the requests that other nodes forward to h, until ctx is done.
func (n *Node) serveForwarded(ctx context.Context, h http.Handler) error {
	conns := listener.NewInbox()
	n.cluster.Handle(forwardProtocol, func(conn net.Conn, _ string) { conns.Offer(conn) })
	if err := conns.Serve(ctx, h, n.log); err != nil {
		return fmt.Errorf("serve forwarded requests: %w", err)
	}
	return nil
}
