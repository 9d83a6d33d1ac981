// Package promise runs both sides of a primary's lease. A [Voter] promises not to support a later candidate
// for a while, and durably records the highest epoch that it has granted. A [Keeper], on the primary,
// renews those promises and reports until when a quorum of them allows writes.
//
// Package lease holds the rules; this package adds the clock, the file and the goroutines. It does no
// network I/O: package cluster carries the requests.
package promise
