// Package httpapi serves the HTTP API of one running node. Package api has the response types, the errors and the
// [api.Client] that the command line uses.
//
//	lsnode status ─▶ Client ─┐
//	load balancer ───────────┼─▶ Server ─▶ Backend (the node)
//	Prometheus ──────────────┘
//
// Reading status needs no token unless the node has read tokens. Requests that change the cluster need
// "Authorization: Bearer TOKEN" with the cluster token or one of the node's admin tokens ([Access]). The table
// in Server.routes lists each endpoint's requirement; a route that specifies none gets the strictest. SQL and
// the stream of row changes have their own token checks. Load balancer probes never need a token.
//
// Errors, including those for unknown paths, have the form {"error":"…"} and a status code that identifies
// their kind. The SQL endpoints add more fields.
//
// Whenever the tokens change, the server rechecks the requests in progress and cancels those whose token is no
// longer valid. [Access.Recheck] describes the exceptions.
//
// With [Config.TLS], all endpoints use TLS. The data directory then records the digest of the certificate's
// public key. Clients on the same host authenticate the node by that digest ([api.LocalClient]), regardless of the
// names in the certificate.
//
// The package stores no cluster state: it queries the [Backend] at the time of each request. It limits the
// resources that clients can hold: header and body sizes, time, and the number of waiting requests.
package httpapi
