// Package gossip tracks which nodes are alive and at which addresses, using hashicorp/memberlist over the
// node's port.
//
//	UDP, same port number  ──┐                                    ┌─▶ Members, Alive
//	                         ├─▶ memberlist ─▶ joined, left, ... ─┤
//	ALPN "lsnode-gossip/1" ──┘   (AES-256,                        └─▶ Changed
//	                              key from the token)
//
// It serves discovery, liveness hints and status output. A node reported as dead may be alive, and vice versa,
// so the safety of elections and leases does not depend on gossip.
//
// Each run of a process, called an incarnation here, is a separate memberlist member named "NODE-ID.START",
// where START encodes the start time. Otherwise memberlist would treat a node that restarts at a new address as
// a conflict, and would not notice a quick restart. The API reports the newest live incarnation of each node
// ID. Outgoing streams verify the peer's node ID if it is known.
//
// memberlist eventually forgets dead nodes, so the two sides of a partition would never reconnect. This package
// therefore periodically contacts the expected nodes ([Config.Known]) that are not alive.
//
// Each node's metadata (name, addresses, role) is limited to 512 bytes. Gossip from other clusters with the
// same token is ignored.
package gossip
