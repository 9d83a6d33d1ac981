// Package pull fetches the data that a replica is missing from another node, as either log records or pages.
//
//	Server (log, snapshots) ◀── conn, ordinary backpressure ──── Client: Since, Merge, Repair
//
// A client can request the transactions after a position from any node's log, either once or continuously.
// Pulling thus replaces the live stream (package stream) when that is unavailable. A client that does not need
// each commit can request only the newest image of each page that those transactions wrote. A client can also
// repair or seed a replica by comparing page checksums and fetching the pages that differ.
//
// Invariants:
//
//   - No input from a peer causes a panic, and no frame is larger than about 1 MiB. Each frame's length and CRC
//     are checked before it is decoded.
//   - A peer that stalls is disconnected after a timeout.
//   - In a repair, the server never sends a page that does not match its checksum table. The client delivers
//     the pages only if the repaired replica will have the server's database checksum.
//
// The caller provides connections that are already authenticated, either through a [Dialer] or to
// [Server.Serve]. The caller also decides whether a transaction may be applied, and writes the log and the
// database.
//
// # Initial copies
//
// A new node that has its own --archive restores each database from there, if the archive has it and the store
// responds. Otherwise, and normally also if it inherits the archive, it copies from the nearest node that has the
// database, so the second replica in a region copies from the first. If that source is slow, the new node switches to
// the next one, and keeps the pages that it has already received.
//
// A node serves at most four transfers to read replicas at a time, counting both initial copies and repairs. Further
// replicas log "node is busy" and retry. Transfers to other nodes have a separate limit, so slow read replicas do not
// block them.
//
// # Catching up
//
// A follower that has missed transactions fetches them from the primary's transaction log, using the bandwidth that new
// commits leave free. If the log no longer has them, the follower compares its pages with the primary's and fetches
// those that differ. Meanwhile, it queues up to about 64 MB of new transactions. While the cluster has a read replica,
// and for up to five minutes afterwards, the primary also keeps 64 MB of deltas in memory.
//
// A read replica that falls behind can merge commits: it fetches only the newest version of each changed page, and
// applies those pages as one transaction. lsnode_merges_total counts these merges. If the application overwrites pages
// faster than the link can carry them, the replica thus advances in steps. Its lag is then a few times as long as one
// transfer of the changed pages. The lag is longer if the writes are spread over many databases. No replica can keep up
// if new data arrives faster than its link.
package pull
