// Package sink delivers row changes to receivers: webhooks that follow Standard Webhooks 1.0, and NATS
// JetStream streams.
//
//	change log ── Follow ──▶ delivery ── batch of events ──▶ webhook or NATS
//	                            │
//	                            └── offset, every second ──▶ cluster state ──▶ next primary
//
// Only the primary sends. It runs one delivery per receiver and database. A delivery has no queue: it holds its
// position in the change log until the receiver acknowledges the last batch, for days if necessary. Events
// therefore arrive in order, and a slow receiver blocks only its own deliveries. A webhook gets a batch as one
// request. NATS gets each event as a message, with several in flight if the stream can enforce their order.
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
//
// # Tables that resemble an excluded one
//
// A new table that resembles a table with an exclusion pauses delivery, because a migration may copy rows into it. A
// new table is examined if most of its columns are also in the original, or if it has all of the original's columns. It
// then pauses delivery in these cases:
//   - It has a temporary name that is derived from the original's, such as new_users.
//   - With exclude-column: it has the excluded column too, and no exclusion covers it there. Or it differs from the
//     original only in that column's name.
//   - With exclude-table: the two tables share most columns, not counting keys and timestamps.
//
// A similar table does not pause delivery if it existed before the sink's first exclusion. If the original table is
// empty, only a table with a temporary name pauses delivery.
//
// A sink that has missed changes may have missed a migration too. Before lsnode sends such a sink a snapshot, it
// therefore checks whether any new table resembles one with an exclusion. If a table with an exclusion has vanished,
// any new table pauses delivery. This check ignores *.COLUMN exclusions.
//
// To tell new tables from old ones in that check, lsnode remembers up to 40 table names per sink and database. It gives
// priority to tables that have an exclusion or resemble one that does. If those alone exceed 40, it skips the check.
//
// # Backfill or snapshot
//
// If a sink has from=start, a backfill starts automatically when you add table= or column=, or remove an exclusion. The
// sink gets a full snapshot instead if:
//
//   - you remove its last table= or column=, or an exclude-column=*.…;
//   - you change its table or column options, and the old ones total over about 400 bytes, which is too long for lsnode
//     to remember (each column= counts as 5 bytes); or
//   - the backfill would exceed the limits on waiting tables.
package sink
