// Package mux owns the single port that nodes use to talk to each other: mutual TLS 1.3 over TCP,
// dispatched by ALPN, and the UDP socket with the same port number.
//
//	accept ──▶ TLS handshake ──┬─▶ ALPN "lsnode-rpc/1"    ──▶ handler(conn)
//	           (limited in     ├─▶ ALPN "lsnode-raft/1"   ──▶ Listener ──▶ raft
//	            time and       ├─▶ ALPN "lsnode-gossip/1" ──▶ Listener ──▶ memberlist
//	            number)        └─▶ anything else: closed
//
// A handler only receives connections whose peer has proved that it holds the cluster token, and it knows
// the peer's node ID. A client without the token receives at most a TLS alert and cannot lock others out:
// unfinished handshakes are limited in duration and number. At the limit the oldest one is dropped, because
// a real node's handshake takes milliseconds.
//
// An address may name the expected node: "ID@host:port" (see [At]). Dialing it fails with [ErrWrongNode] if
// another node responds. Without this check, a host that lost its data directory and returned to its old
// address as a new node would be mistaken for the old node, and its promises and acknowledgements would be
// credited to a disk that no longer exists.
//
// The package does not interpret the data sent over the connections.
package mux
