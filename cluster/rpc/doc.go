// Package rpc carries small requests and responses between nodes, over one
// persistent connection for each peer that is called.
//
//	Client.Call ──▶ peer (one per address) ──▶ writer ──▶ TLS ──▶ Server ──▶ method ──▶ goroutine
//	     ▲                                                                      │
//	     └────────── by call number ◀── reader ◀────────────────────────────────┘
//
// A frame (all numbers big endian):
//
//	 0  4  length of what follows, at most 4 MiB
//	 4  1  version, 1
//	 5  1  kind: 1 request, 2 response, 3 error, 4 part of an answer
//	 6  8  call number, chosen by the caller
//	14  4  request: milliseconds that the caller still waits; otherwise 0
//	18  1  length n of a name
//	19  n  request: the method's name; error: its code; otherwise empty
//	    …  error: its text; otherwise the body, JSON
//
// Any number of calls may be under way on a connection, and are answered in any
// order; so a request that is held back delays no other. A deadline travels as
// the time that is left, since clocks differ. One request may have an answer in
// [Parts], each of which is sent as soon as it is there: what would otherwise take
// one request after the other. Earlier versions of the program know none, so a method
// sends them only if the request asks for that.
//
// Except for [Client.Subscribe], a call is sent at most once: only the caller knows
// whether it is safe to repeat. The errors tell what is known: [ErrUnreachable] means that
// the peer has not got the request; [ErrLost] that it may have; an [Error] is
// the peer's own answer. The next call after a lost connection dials anew.
//
// It is not for bulk data.
package rpc
