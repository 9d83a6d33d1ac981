package mux

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// maxClusterID limits the cluster ID that a peer sends.
const maxClusterID = 64

// serverConfig returns the TLS configuration for incoming connections. For a member of another cluster, it selects the
// protocol that names that cluster.
func (m *Mux) serverConfig() *tls.Config {
	server := m.config.Keyring.ServerConfig(m.protocols)
	forToken := server.GetConfigForClient
	server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config, err := forToken(hello)
		if other := m.config.Foreign.Select(hello.SupportedProtos); err == nil && other != "" && len(config.Certificates) > 0 {
			config.NextProtos = []string{other}
		}
		return config, err
	}
	return server
}

// checkCluster runs on both ends of every connection, after the handshake. It returns an error if the peer belongs to
// another cluster; see package mux.
func (m *Mux) checkCluster(c *Conn) error {
	offered, differs := strings.CutPrefix(c.protocol, ForeignPrefix)
	if !differs {
		return nil
	}
	_ = c.SetDeadline(time.Now().Add(m.config.HandshakeTimeout)) // fails only if the connection is closed
	address := c.RemoteAddr().String()
	if !c.dialled {
		_, _ = io.WriteString(c, m.config.Foreign.Own()) // the peer already knows that the clusters differ
		host, _, _ := net.SplitHostPort(address)
		return m.config.Foreign.Note(offered, host)
	}
	theirs, err := io.ReadAll(io.LimitReader(c, maxClusterID))
	if len(theirs) == 0 {
		return fmt.Errorf("%w, whose ID did not arrive (%v)", ErrForeignCluster, err)
	}
	return m.config.Foreign.Note(string(theirs), address)
}
