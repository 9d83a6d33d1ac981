// Package api is how people, load balancers and scripts talk to one running
// node: the HTTP endpoints, the types of their answers, and a [Client] for the
// command line.
//
//	lsnode status ─▶ Client ─┐
//	load balancer ───────────┼─▶ Server ─▶ Backend (the node)
//	Prometheus ──────────────┘
//
// Reading is open to whoever reaches the address, unless the node has tokens for it.
// What changes the cluster needs "Authorization: Bearer TOKEN" with the cluster's
// token, or an admin token of the node ([Access]). What an endpoint needs stands in
// one table, Server.routes; one that says nothing needs the most. Probes of load
// balancers are open always. Errors are {"error":"…"} with a status code that says
// of which kind they are, on unknown paths too.
//
// The check that admits a request is repeated whenever the tokens change, and a request
// that no longer passes it is cancelled ([Access.Recheck]). SQL gets a short grace period.
//
// With a [Certificate] all is over TLS. Then the data dir names the digest of its
// key, by which clients of the host know the node ([LocalClient]), whatever name the
// certificate has.
//
// The package decides nothing about the cluster and keeps no state of it: each
// answer comes from the [Backend] at the time of the request. It bounds what a
// client can make it hold: headers, bodies, time, and requests that wait.
//
// A running node leaves its address in its data dir ([WriteAddress]), where the
// command line finds it ([ReadAddress]).
package api
