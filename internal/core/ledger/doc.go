// Package ledger gives all databases of a cluster one position, so that a bookmark has the same size for any number
// of databases.
//
// The primary numbers its transactions across databases in a [Ledger], which retains the newest position of each
// database. A follower's [Tracker] receives the entries that have changed and compares them with its replicas.
//
//	primary    Ship ──▶ Ledger ──── Update ────▶ Tracker ◀── Observe ── replicas    follower
//	             └──────── live stream, pulls, merges, repairs ───────────▲
//
// The numbers travel apart from the transactions. It therefore does not matter how a replica reaches a position, and
// no stored format contains a number.
//
// Only followers that run a proxy receive updates, at most every 10 ms.
//
// Invariants:
//   - The primary records a transaction before any other node can obtain it.
//   - A [Mark] from [Tracker.Seen] covers everything that local readers may have seen. If a transaction has overtaken
//     its number, the mark is Ahead, and other nodes substitute the primary's current number.
//   - [Tracker.Check] accepts a mark only if each replica has every surviving commit that the mark covers. Numbers
//     restart in each epoch, whose first update covers all marks of earlier epochs.
//   - A database that is down on the primary blocks only those followers that have an outdated replica of it.
//
// The package does no I/O and reads no clock.
package ledger
