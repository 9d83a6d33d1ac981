// Package api implements the HTTP API of one running node: the endpoints, their response types, and the
// [Client] that the command line uses.
//
//	lsnode status ─▶ Client ─┐
//	load balancer ───────────┼─▶ Server ─▶ Backend (the node)
//	Prometheus ──────────────┘
//
// Reading status needs no token unless the node has read tokens. Requests that change the cluster need
// "Authorization: Bearer TOKEN" with the cluster token or one of the node's admin tokens ([Access]). The
// table in Server.routes lists each endpoint's requirement; a route that specifies none gets the strictest.
// Load balancer probes never need a token. Errors, including those for unknown paths, have the form
// {"error":"…"} and a status code that identifies their kind.
//
// The check that admits a request is repeated whenever the tokens change, and a request that no longer
// passes it is cancelled ([Access.Recheck]). SQL gets a short grace period.
//
// With a [Certificate], all endpoints use TLS. The data directory then records the digest of the
// certificate's public key, and clients on the same host authenticate the node by that digest
// ([LocalClient]), regardless of the names in the certificate.
//
// The package makes no decisions about the cluster and stores no cluster state: every response comes from
// the [Backend] at the time of the request. It limits the resources that clients can hold: header and body
// sizes, time, and the number of waiting requests.
//
// A running node records its address in its data directory ([WriteAddress]), where the command line finds
// it ([ReadAddress]).
package api
