// Package changelog keeps a list of the rows that change in a database, of which nothing is ever taken back.
//
//	log of the node ── only up to what a majority has ──▶ Feed ── events ──▶ list on disk ──▶ any number of readers
//	                                                      │  ▲
//	                                            new pages ▼  │ old pages
//	                                                     private copy
//
// The log has whole pages; which rows have changed shows by comparing them with what was before (package rows). That is
// in a private copy of the database, which nobody else reads: it stands at exactly the position up to which there are
// events. Since nothing is read beyond what a majority has on disk, no failover can undo an event, and there is no code
// for that.
//
// # What is durable, in this order
//
//  1. the events of some transactions, in the list;
//  2. their pages, in the private copy;
//  3. now and then the copy as a whole, and then the position at which it stood.
//
// After a crash the copy gets all pages from that position up to the list's end from the log again: page images are
// whole, so twice is as good as once. Events that were lost with the list's end are made again, the same bytes, by
// every node.
//
// Where the log has no more what follows, or the database went on elsewhere than its log says, the copy is compared
// with the database as it is, and the difference is one transaction. Where that can't be said either, the list begins
// anew: its readers are told so, and get all rows.
package changelog
