// Package lease holds the timing rules that guarantee a single writer: when a primary may write, and when a
// voter may support another candidate. It uses no clock, locks, goroutines or I/O. Times are durations
// since an arbitrary origin on the node's own monotonic clock. The nodes' clocks must run at the same rate,
// but need not share an origin.
//
//	primary (Holder)  send ──────────┐           may write until send + L − margin
//	                                 ▼
//	voter (Voter)                 promise ──── L ────▶ may answer a higher epoch
//
// A voter's response to a renewal is a promise not to answer a position request of a higher epoch for the
// lease duration L. A voter also waits for L after it starts, because it may have forgotten an earlier
// promise. The primary counts from when it sent the renewal, which precedes the promise, and stops a margin
// early. Its lease therefore expires before the promises of the quorum that granted it, regardless of
// Raft's timers.
//
// Only the primary's notice that it is fenced ends the wait early. A position request names the newest term
// committed before the candidacy, and no other term can be committed between the two. So if that term is
// fenced, no primary below the request's epoch can write, and all promises to such primaries are void.
//
// L varies with the [Level], which an [Adapter] chooses. Safety never depends on nodes agreeing about the
// level:
//   - Each renewal states its L. The primary credits each response with the L that was granted, and its
//     margin.
//   - A voter promises no more than its durable record, and a primary asks for no more than its own.
//   - A restarted voter and a deposed primary wait for the recorded duration.
//   - A voter lowers its record only after its longer promises and those waits have expired on its own
//     clock.
//
// The package stores nothing. The caller must store the record, and must make a voter's highest promised
// epoch durable before it responds to the candidate.
package lease
