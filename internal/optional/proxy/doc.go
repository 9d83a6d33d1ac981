// Package proxy implements a reverse proxy that runs in front of the application on every node. It routes each
// request to a node whose application can handle it.
//
//	client ──▶ Proxy ─┬─ read, and the local replica has what the client saw ─▶ local application
//	                  └─ write, or the local replica is behind ─▶ node-to-node port ─▶ Peers
//	                                                                  on the primary ──▶ its application
//
// A request counts as a write unless its method is GET, HEAD or OPTIONS. [Rules] can name paths on which every
// request counts as a write, and paths that do not use a database. Except on the latter, a response carries a
// bookmark: the database positions that it may reflect ([Marks]). The bookmark is in the Lsnode-Bookmark header
// and, where needed, in a cookie. The client sends it with its next request, to any node:
//
//   - Writes set the Lsnode-Bookmark cookie, so that a client reads its own writes.
//   - Reads set the Lsnode-Seen cookie, so that reads are monotonic across nodes. It is a separate cookie so
//     that a slow read's response cannot overwrite the bookmark of a faster write.
//
// Invariants:
//
//   - A write is delivered to an application at most once. If a request may have been delivered but got no
//     response, the client receives 502. Each write gets a new connection to the application, because the server may
//     be closing an idle one.
//   - A read is delivered to the primary's application at most once, unless Rules.ReplicaPaths or Rules.Passthrough lists
//     it. Reads do share connections to the application. If a reused one breaks before any response, the read is sent
//     once more, to the same application.
//   - A GET or HEAD in Rules.ReplicaPaths that gets status 500 on a follower is repeated once on the primary, as a
//     request that may write. So is one with a cookie that gets status 400. If that yields no response, the client
//     receives the follower's. For a minute after a slow repetition has failed on the primary, slow ones of
//     its path take turns, or all slow ones if a second path has failed.
//   - A request from another node's proxy is handled locally or refused. Only the primary forwards it again, to a
//     standby, if it is a read that the primary's application cannot take. A request that already
//     carries this proxy's Lsnode-Via value twice is a loop and receives 508.
//   - If a node stops being primary before it has read a write's commits from the WAL, the client receives 502
//     instead of the application's response. The application's own 5xx responses are still passed on.
//   - Unless Rules.NoSync is set, the proxy waits for a quorum before a write's response starts, and again before its
//     body ends. If the second wait fails, the response is aborted. A read on the primary may write too, so it waits at
//     the same points if anything was committed meanwhile, except on a path in Rules.ReplicaPaths.
//   - A write that the primary could not confirm now is held before the application gets it; see quorumhold.go.
//   - No request is sent to a primary that has missed its heartbeats, until it proves to be alive; see silence.go.
//   - All holds of a request last at most a minute, and all waits together 115 seconds; see limits.go.
//   - The proxy's error pages contain no internal error text.
//
// While there is no primary, or the application is not up yet, requests that have not been delivered are held
// for a limited time instead of failing. Reads that cannot have written are also retried if their connection breaks.
// Request bodies are buffered for retries up to a limit; a larger body is sent only once. An application
// that is starting or being drained gets no requests. Its reads go to the primary, or to a standby: another follower
// that has caught up with this node.
//
// Commits that an application makes after it has started to respond are not in that response's bookmark. A
// WebSocket starts as a GET and is therefore routed as a read; one that is used for writes needs a path that
// always goes to the primary. WebSockets, event streams and subscriptions to JSON lines on such paths are closed
// when the epoch ends.
//
// The package accesses the cluster only through [Cluster]. It speaks HTTP/1.1 to applications and to other nodes, for which the
// node-to-node port provides TLS. While [Certificates] has a certificate, it also serves clients on port 443, with HTTP/2, and
// its plain port redirects the certificate's names there. All invariants hold for both protocols.
//
// # Forms of bookmarks
//
// A bookmark has one of two forms, and every node accepts both:
//
//   - A position for each database. The proxy uses this form if --proxy-db lists up to eight databases. Without that
//     flag, it does so if the cluster has up to eight databases and the node has no --db-dir.
//   - One position for the whole cluster. The proxy uses this form in all other cases. It is shorter than 80 bytes
//     and names no database.
//
// # Buffers and connections
//
// To resend a request, the proxy buffers up to 1 MiB of its body. A body of up to 16 KiB is always buffered. Larger
// bodies share 16 MiB per node, of which a quarter is reserved for those of up to 128 KiB. A body that does not fit
// is streamed without a buffer. A follower then sends the body only when the primary is ready for it. That takes one
// more round trip, and lets the request wait for a switchover or a restart. A body without a Content-Length
// gets one if it ends soon within that buffer; see length.go. Otherwise a follower sends it in that way too.
//
// Servers such as Puma reserve a thread for each open connection, while requests on other connections wait. The proxy
// therefore closes a connection to the application after 2 ms of idleness, and reuses none that is older than 100 ms.
// These two rules close at most 200 connections per second, so under heavy load connections last longer.
//
// # Reads when a replica is missing or stuck
//
//   - A new database has appeared on the primary, and its replication has not started yet: The bookmark is *, which
//     sends the client's next read to the primary.
//   - A follower's replica of one database is missing or stuck for over a second: If a read's bookmark may include
//     commits that this replica lacks, the follower forwards the read to the primary. With a bookmark for the whole
//     cluster, it does so without waiting for --proxy-wait.
//   - A follower's replica of one database was last current more than --max-lag ago: The follower forwards all reads.
//   - The primary cannot replicate one database: Followers keep serving reads. A bookmark for the whole cluster omits
//     that database's new commits, so clients may read old data from it.
//   - A read replica has only some of the databases (--take): The replica forwards all reads to the primary, unless
//     --proxy-db lists only databases that the replica has.
//
// # Many databases
//
// The cost of a request does not grow with the number of databases, because [Cluster.TrackChanges] finds those that
// the request has changed. lsnode builds it on capture.Activity and filewatch.Watcher.Drain.
package proxy
