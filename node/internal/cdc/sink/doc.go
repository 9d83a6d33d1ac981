// Package sink delivers row changes to receivers: webhooks that follow Standard Webhooks 1.0, and NATS
// JetStream streams.
//
//	change log ── Follow ──▶ delivery ── batch of events ──▶ webhook or NATS
//	                            │
//	                            └── offset, every second ──▶ cluster state ──▶ next primary
//
// Only the primary sends. It runs one delivery per receiver and database. A delivery has no queue: it holds its
// position in the change log until the receiver acknowledges the last batch, for days if necessary. Events
// therefore arrive in order, and a slow receiver blocks only its own deliveries. A receiver that falls behind
// the change log's retention gets a "begin" event, which tells it to discard its data, and then all rows.
//
// Delivery is at least once. If a node dies before it has saved an offset, the next primary resends the events
// since the last saved one. A resent event has the same ID on every node.
//
// A receiver never silently misses events. Without a saved offset, it normally gets a "begin" event and all
// rows. The exception is a receiver that is newly added for an existing database: it gets only new changes,
// unless it has the option from=start. The offset also records which tables and columns the receiver selected.
// With from=start, the existing rows of tables that are selected later are sent too.
package sink
