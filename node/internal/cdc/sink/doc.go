// Package sink delivers row changes to receivers: webhooks that follow Standard Webhooks 1.0, and NATS
// JetStream streams.
//
//	change log ── Follow ──▶ delivery ── batch of events ──▶ webhook or NATS
//	                            │
//	                            └── offset, every second ──▶ cluster state ──▶ next primary
//
// Only the primary sends. It runs one delivery per receiver and database. A delivery has no queue: it holds its
// position in the change log until the receiver acknowledges the last batch, for days if necessary. Events
// therefore arrive in order, and a slow receiver blocks only its own deliveries.
//
// A delivery saves its progress, called its offset, in the cluster state. If the primary dies, the next primary
// resends the events since the last saved offset. Delivery is thus at least once. A resent event has the same
// ID on every node.
//
// A receiver that is added for an existing database gets only new changes. With the option from=start, it first
// gets the existing rows.
//
// A receiver can be limited to certain tables and columns. If a table is added to that list later, from=start
// also sends that table's existing rows. The offset includes the list, so that such additions can be detected.
//
// A receiver never silently misses events. If it falls behind the change log's retention, or its saved offset
// is lost, it gets a "begin" event. That event tells it to discard its data, and all rows follow.
package sink
