// Package api has the [Client] for the HTTP API of one running node, and the types of its requests and responses.
//
// Reading status needs no token unless the node has read tokens. Requests that change the cluster need the cluster token
// or one of the node's admin tokens. If the node rejects a request, the client returns an [*Error].
//
// If the node uses TLS, its data directory records the digest of the certificate's public key. Clients on the same host
// authenticate the node by that digest ([LocalClient]), regardless of the names in the certificate.
//
// A running node records its address in its data directory ([WriteEndpoint]), where the command line finds it
// ([ReadEndpoint]).
//
// To read members' health, settings and retention, use [Status], with Problem, Settings and ArchiveRetention. [Undone]
// has the tasks that a rollback has undone; in the cluster state, see state.TaskHistory, Rollback and Effect.
package api
