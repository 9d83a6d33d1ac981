// Package lease holds the timing rules that guarantee a single writer: when a primary may write, and when a
// voter may support another candidate. It uses no clock, locks, goroutines or I/O. Times are durations since an
// arbitrary origin on the node's own monotonic clock. The nodes' clocks must run at the same rate, but need not
// share an origin.
//
//	primary (Holder)   send ──────────┐                 may write until send + L − margin
//	                                  ▼
//	voter (Voter)                  promise ──── L ────▶ may support a higher epoch
//
// The primary renews its lease regularly. A voter that grants a renewal promises to support no other candidate
// for the lease duration L. A candidate needs that support to become primary: it asks the voters for their
// database positions, and a quorum must respond. A voter also waits for L after it starts, because it may have
// forgotten an earlier promise.
//
// The primary counts L from when it sent the renewal, which precedes the promise, and stops a safety margin
// early. Its lease therefore expires before the promises of the quorum that granted it, regardless of Raft's
// timers.
//
// The latest primary can end the voters' wait early by reporting that it is fenced, meaning that its databases
// are read-only. No earlier primary can write then either. A report from an earlier primary is not enough, so
// each candidate tells the voters which primary was the latest. The candidate knows this for certain:
// promotions are recorded in the Raft log, and announcing a candidacy there cancels all earlier candidacies.
//
// L varies with the timing [Level], which an [Adapter] chooses. Safety never depends on nodes agreeing about
// the level:
//   - Each renewal states its L. The primary counts each grant for the L that the voter granted, minus the
//     margin.
//   - Each node stores a maximum L on disk. A voter grants no more than its maximum, and a primary requests no
//     more than its own maximum.
//   - A restarted voter makes candidates wait for the stored maximum. So does a former primary that could not
//     fence its databases.
//   - A voter lowers the stored maximum only after its longer promises and those waits have expired on its own
//     clock.
//
// The package stores nothing. The caller must store the maximum L. It must also make a voter's highest promised
// epoch durable before it responds to the candidate.
package lease
