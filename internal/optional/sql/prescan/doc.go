// Package prescan inspects an SQL request without decoding it, so that a node can route the request and limit its
// size. Decoding would take many times the request's size in the process that holds the lease.
//
// The package does not validate requests. It stops at a syntax error, which the SQL worker reports later.
package prescan
