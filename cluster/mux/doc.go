// Package mux owns the single port that nodes use to talk to each other: mutual TLS 1.3 over TCP, dispatched by
// ALPN, and the UDP socket with the same port number.
//
//	accept ──▶ TLS handshake ──┬─▶ ALPN "lsnode-rpc/1"    ──▶ handler(conn)
//	           (limited in     ├─▶ ALPN "lsnode-raft/1"   ──▶ Listener ──▶ raft
//	            time and       ├─▶ ALPN "lsnode-gossip/1" ──▶ Listener ──▶ memberlist
//	            number)        ├─▶ other registered ALPN  ──▶ its handler
//	                           └─▶ anything else: closed
//
// A handler only receives connections whose peer has proved that it holds the cluster token. The handler also
// learns the peer's node ID. A member of another cluster with the same token is rejected; see [ForeignWatch].
//
// A client without the token receives no application data. Idle clients cannot lock
// others out, because unfinished handshakes are limited in duration and number. At the limit the oldest one is
// dropped, because a real node's handshake takes milliseconds.
//
// An address may name the expected node: "ID@host:port" (see [At]). A connection to any other node is then
// rejected with [ErrWrongNode]. This matters when a host loses its data directory and returns to its old
// address as a new node. Without the check it would be mistaken for the old node, and its promises and
// acknowledgements would be credited to a disk that no longer exists.
//
// The package does not interpret the data sent over the connections.
package mux
