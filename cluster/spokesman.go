package cluster

import (
	"github.com/lsnode/lsnode/cluster/internal/succession"
	"github.com/lsnode/lsnode/cluster/secure"
)

// Peer is a node's ID and address, for use by another process on a member's host.
type Peer = succession.Peer

// Peers returns the other voting hosts whose addresses are known. The list is for the guard, a helper process
// that stops writes if this node dies or hangs. The guard then notifies these hosts.
func (c *Cluster) Peers() []Peer {
	var peers []Peer
	for _, id := range c.VotingHosts() {
		if address := c.HostPort(id); id != c.Self() && address != "" {
			peers = append(peers, Peer{ID: id, Address: address})
		}
	}
	return peers
}

// Client is the RPC client of the guard, a helper process that stops a node's writes if lsnode dies or
// hangs. The guard uses the client to tell the voters that writes have stopped. A Client does not listen on
// a port.
type Client = succession.Client

// NewSpokesman returns an RPC client for telling the voters that the given node has stopped writing. The node's
// guard process uses the client if lsnode dies or hangs. Pass the cluster token from that node's data
// directory.
func NewSpokesman(token secure.Token, node string) (*Client, error) {
	return succession.NewClient(token, node)
}
