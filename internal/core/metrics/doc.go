// Package metrics exports a node's Prometheus metrics.
//
// The metrics have two sources. Current state (role, positions, lag, database states) is read from the node's
// status at each scrape, so no code has to keep those gauges up to date. Events (captured commits, missed
// transactions, repairs, role changes) are counted where they occur, through the fields of [Metrics] and
// [Database].
//
//	api.Status ── at each scrape ──▶ gauges ───┐
//	capture, apply, roles ── Inc ──▶ counters ─┴▶ Handler ─▶ GET /metrics
//
// Metric names start with lsnode_, except for the standard Go and process metrics. Times are in seconds and
// sizes in bytes. Each node has its own registry; the global one is not used. All types are safe for concurrent
// use.
package metrics
