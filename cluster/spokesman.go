package cluster

import (
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/succession"
)

// Peer is a node's ID and address, for use by another process on a member's host.
type Peer = succession.Peer

// Peers returns the other voting hosts whose addresses are known. This node's watchdog process needs them if
// the node dies or hangs: it then tells these hosts that the node has stopped writing.
func (c *Cluster) Peers() []Peer {
	var peers []Peer
	for _, id := range c.VotingHosts() {
		if address := c.HostPort(id); id != c.Self() && address != "" {
			peers = append(peers, Peer{ID: id, Address: address})
		}
	}
	return peers
}

// Spokesman is the RPC client of the guard, a node's watchdog process. It notifies the voters on behalf of a
// node that has died or hangs. It does not listen on a port.
type Spokesman = succession.Spokesman

// NewSpokesman returns an RPC client that contacts the voters on behalf of the given node, for example after
// that node has died. The token is the cluster token from that node's data directory.
func NewSpokesman(token secure.Token, node string) (*Spokesman, error) {
	return succession.NewSpokesman(token, node)
}
