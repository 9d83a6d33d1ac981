package cluster

import (
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/succession"
)

// Peer is a node's ID and address, for use by another process on a member's host.
type Peer = succession.Peer

// Peers returns the other voting hosts whose addresses are known. If this node dies or hangs, its guard process
// tells those hosts that writes have stopped.
func (c *Cluster) Peers() []Peer {
	var peers []Peer
	for _, id := range c.VotingHosts() {
		if address := c.HostPort(id); id != c.Self() && address != "" {
			peers = append(peers, Peer{ID: id, Address: address})
		}
	}
	return peers
}

// Spokesman is the RPC client with which a node's guard process tells the voters that the dead or hung node has
// stopped writing. It does not listen on a port.
type Spokesman = succession.Spokesman

// NewSpokesman returns the RPC client with which the guard process reports that the given node has stopped
// writing. Pass the cluster token from that node's data directory.
func NewSpokesman(token secure.Token, node string) (*Spokesman, error) {
	return succession.NewSpokesman(token, node)
}
