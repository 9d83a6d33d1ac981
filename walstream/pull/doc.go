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
package pull
