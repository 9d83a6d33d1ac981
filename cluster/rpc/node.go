package rpc

import (
	"context"
	"net"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

// PeerTimeout is how long TCP data may stay unacknowledged before the connection is dropped. The peer's kernel
// sends the acknowledgements, so a busy peer does not cause a timeout unless its receive buffer is full. After
// a network partition, the next call can then open a new connection. It does not have to wait for TCP's
// exponentially delayed retransmission.
const PeerTimeout = 2 * time.Second

// connectTimeout limits the TCP handshake. It is short because TCP doubles the delay between retransmissions of a
// lost SYN. A long attempt that started during a network partition could keep waiting after the partition heals.
const connectTimeout = time.Second

// NewMuxClient returns a client that dials through m. Addresses are "host:port" or "ID@host:port".
func NewMuxClient(m *mux.Mux) *Client { return NewClient(MuxDialer(m)) }

// MuxDialer returns a Dialer that connects through m and sets [PeerTimeout].
func MuxDialer(m *mux.Mux) Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := m.Dial(mux.WithConnectTimeout(ctx, connectTimeout), address, Protocol)
		if err != nil {
			return nil, err
		}
		if err := conn.SetPeerTimeout(PeerTimeout); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return conn, nil
	}
}

// ServeMux registers the server as m's handler for [Protocol]. Connections are served until ctx is done or
// m is closed.
func (s *Server) ServeMux(ctx context.Context, m *mux.Mux) {
	m.Handle(Protocol, func(conn *mux.Conn) {
		if err := conn.SetPeerTimeout(PeerTimeout); err != nil {
			s.logger.Warn("set up connection", "from", conn.Peer(), "error", err)
		}
		s.Serve(ctx, conn, conn.Peer())
	})
}
