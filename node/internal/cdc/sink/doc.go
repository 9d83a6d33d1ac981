// Package sink takes the rows that change in databases to receivers: to webhooks, as Standard Webhooks 1.0 has it, and
// to streams of NATS JetStream.
//
//	list of changes ── feed.Follow ──▶ delivery ── some events at once ──▶ webhook or NATS
//	                                      │ place                              │
//	                                      └────────── each second ──▶ state of the cluster ◀── the next primary reads it
//
// One node sends, the primary, and has one delivery for each receiver and database. A delivery has no queue: it stands
// in the list until the receiver has taken what was sent last, for days if need be. So nothing overtakes, nobody waits
// for a receiver but its own delivery, and one that was away for longer than the list goes back is told to begin anew,
// as any reader of the list is.
//
// What was taken and not noted when a node died is sent again. Whatever is sent again has the same ID, on every node.
package sink
