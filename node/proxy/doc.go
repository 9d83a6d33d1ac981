// Package proxy implements a reverse proxy that runs in front of the application on every node. It routes
// each request to a node whose application can handle it.
//
//	client ──▶ Proxy ─┬─ read, and the local replica has what the client saw ─▶ local application
//	                  └─ write, or the local replica is behind ─▶ node-to-node port ─▶ Peers
//	                                                                  on the primary ──▶ its application
//
// A request counts as a write unless its method is GET, HEAD or OPTIONS. [Rules] can name paths that always
// go to the primary, and paths that do not use a database. Each response carries the database positions
// that it may reflect ([Marks]) in the Lsnode-Bookmark header and in a cookie. The client sends them with
// its next request, to any node:
//
//   - Writes set the Lsnode-Bookmark cookie, so that a client reads its own writes.
//   - Reads set the Lsnode-Seen cookie, so that reads are monotonic across nodes. It is a separate cookie
//     so that a slow read's response cannot overwrite the bookmark of a faster write.
//
// Invariants:
//
//   - A request is delivered to an application at most once, unless its method is safe. If it may have been
//     delivered but got no response, the client receives 502.
//   - A request from another node's proxy is handled locally or refused, never forwarded again. A request
//     that already carries this proxy's Lsnode-Via value is a loop and receives 508.
//   - The response to a write is passed on only if this node was primary in a single term, from before the
//     application received the request until its commits were captured. The application's own 5xx responses
//     are always passed on.
//
// While there is no primary, or the application is not up yet, requests that have not been delivered are
// held for a limited time instead of failing. Safe requests are also retried if the connection to the
// application breaks. Request bodies are buffered for retries up to a limit; a larger body is sent only
// once. [Proxy.Drain] uses the same mechanism to restart the application without failing a request.
//
// Commits that an application makes after it has started to respond are not in that response's bookmark. A
// WebSocket starts as a GET and is therefore handled locally; one that is used for writes needs a path that
// always goes to the primary.
//
// The package accesses the cluster only through [Cluster]. It speaks unencrypted HTTP/1.1. TLS for clients
// must be terminated in front of it, and the node-to-node port provides TLS between nodes.
package proxy
