// Package stream delivers a primary's captured transactions to its followers in real time, over NATS.
//
//	primary                                                     follower
//	Publisher ─▶ Broker (NATS, in process) ─▶ conn ───────────▶ Subscriber ─▶ handler
//	   │                                                          ▲
//	   └──────▶ external NATS server (every message sealed) ──────┘
//
// This live stream is fast but may lose messages. A small transaction is sent in one message. For a large one,
// the message holds only the header, and followers fetch the pages with package pull. They also pull after a
// lost message and while NATS is unavailable.
//
// The stream has two forms, on separate subjects. A follower receives whole pages unless its [Selection] asks
// for deltas, which are typically a thirtieth of the size but take time to compress and rebuild. A selection can
// also limit the stream to some databases.
//
// A follower cannot slow the publisher: messages that a slow follower cannot accept are dropped for that
// follower. It detects the gap because each transaction names the position at which it starts.
//
// Invariants:
//
//   - Messages of one database are delivered in order and at most once, except that a third party on an
//     external NATS server can replay a message. The receiver must therefore check that a transaction starts at
//     the receiver's own position, and reject older epochs.
//   - A node that is too old for deltas never receives one. The embedded server keeps them outside that node's
//     subscription. On an external server the caller must ensure it, with [ExternalConfig.Deltas].
//   - No input from a peer causes a panic or an allocation of more than a few MiB.
//   - A peer that stalls is disconnected after a timeout.
//
// The package knows nothing about nodes or elections, and expects connections to be authenticated already. It
// does not decide whether a transaction may be applied.
//
// Messages on an external server are sealed (encrypted and authenticated) with XChaCha20-Poly1305. Its 192-bit
// nonces can be random for any practical number of messages, whereas a busy database would approach the safe
// limit of AES-GCM's 96-bit nonces within days.
//
// To replicate over a slow link, use [Publisher.PublishDelta] and [Selection], with pull.Client.Backlog and Merge.
//
// # Whole pages instead of deltas
//
// Voters receive whole pages, so that a sync never waits for compression. Read replicas also receive whole pages in
// these cases:
//
//   - A transaction has over 4 MiB of pages, or a delta over 512 KiB.
//   - The replica is catching up, and the current primary does not have that commit's delta in memory.
//   - A checkpoint has overwritten a page's previous contents before the primary could compute the delta. This happens
//     mostly on an overloaded primary.
package stream
