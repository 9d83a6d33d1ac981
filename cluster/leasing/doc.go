// Package leasing runs both sides of a primary's lease. Each node has a [Voter], which grants the lease by
// promising not to help elect another primary for a while. The Voter also saves to disk the highest epoch that
// it has accepted from a candidate. The primary has a [Keeper], which renews the promises and reports how long
// it may keep writing.
//
// Package lease holds the rules; this package adds the clock, the file and the goroutines. It does no network
// I/O: package cluster carries the requests.
package leasing
