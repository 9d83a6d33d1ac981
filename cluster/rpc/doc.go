// Package rpc carries small requests and responses between nodes, over one persistent connection per peer.
//
//	Client.Call ──▶ peer (one per address) ──▶ writer ──▶ TLS ──▶ Server ──▶ method goroutine
//	     ▲                                                                     │
//	     └────────── by call number ◀── reader ◀───────────────────────────────┘
//
// A frame has this layout (offset, size, content), with big-endian integers:
//
//	 0  4  length of the rest of the frame, at most 4 MiB
//	 4  1  version, 1
//	 5  1  kind: 1 request, 2 response, 3 error, 4 part of a streamed response
//	 6  8  call number, chosen by the caller
//	14  4  request: the caller's remaining timeout in milliseconds; otherwise 0
//	18  1  length n of the name
//	19  n  request: the method name; error: the error code; otherwise empty
//	    …  error: the message; otherwise the JSON body
//
// Calls are multiplexed on a connection and may complete in any order, so a slow request does not delay
// others. A deadline is sent as the remaining time, because clocks differ. A method can stream its response
// as [Parts], which saves a round trip per part. It must do so only if the request asks for them.
//
// Except for [Client.Subscribe], a call is sent at most once, because only the caller knows whether a retry
// is safe. The error indicates how far the call got: [ErrUnreachable] means that the peer did not receive
// the request, [ErrLost] means that it may have, and an [Error] is the peer's own response. After a
// connection is lost, the next call redials.
//
// The package is not intended for bulk data.
package rpc
