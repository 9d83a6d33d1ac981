// Package confirm decides whether a node's response to a sync confirms one particular commit. The driver wrapper
// supplies the commit's start, the node supplies the evidence, and [Await] compares them. Doubt means unconfirmed.
//
// A sync that succeeds covers the commits since the database last became writable. A sync that fails because of a
// switchover can instead report a [Period]:
//
//	node     opens the file ........ takes the write lock, delivers the log ...... fences the file
//	         |<------------------------------ Period ------------------------->|
//	caller             start ... commit ................................................ sync
//
// # Why a Period confirms no lost commit
//
// The caller has committed before it sends the sync. Its commit is confirmed only if all of these conditions hold:
//
//  1. The commit started no earlier than the period. The period restarts whenever the node opens the file as primary,
//     so it lies within one term of one process. A commit that an earlier failover has lost started before it.
//  2. The commit started no later than the period's end. The node held the write lock then, and kept it until the file
//     was fenced. The commit therefore came before that lock, or after the node opened the file again. The latter is
//     impossible, because the node forgets the period before it does so. A commit that starts after the period can
//     only have gone to another file.
//  3. The log has every commit that came before the lock. The node drained the WAL under that lock. It reports no
//     period if the files had been replaced, or had pages that the log does not explain.
//  4. A quorum has that log on disk, up to a position of the same term, which is what a successful sync proves. The
//     node and its successor have both fsynced it, and two of at most three voters are a quorum. This holds even if the
//     successor never becomes primary.
//
// The node checks conditions 3 and 4. Each caller checks 1 and 2 for itself, because one response serves a batch.
// Like the fence itself, condition 2 assumes that no other program removes the fence from a file while a statement is
// running on it.
//
// # Clocks
//
// The caller shares a kernel with the node, because both map the wal-index, and both read CLOCK_MONOTONIC. Their clocks
// thus run and pause together, but a time namespace can shift them. The node therefore reports only how long ago each
// end was. It measures that at an unknown moment between the request and the response, and the caller assumes the worst
// moment for each end. A delay can only shrink the period. If that decides the outcome, the caller repeats the sync.
package confirm
