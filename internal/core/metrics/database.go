package metrics

import (
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Database holds the metrics of one database on this node. It takes only a few hundred bytes, because a
// node may have thousands of idle databases.
type Database struct {
	began time.Time // When this value was created; exported as the creation time of its counters and histograms.

	CapturedCommits Counter // application commits read from the WAL
	// Transactions captured for replication. Several commits merged into one transaction count once.
	CapturedTxns   Counter
	CapturedPages  Counter // Pages in the captured transactions.
	CapturedBytes  Counter // Uncompressed bytes of the captured pages.
	AppliedCommits Counter // commits made visible on this replica
	AppliedTxns    Counter
	ApplyDelay     Histogram // Seconds from receiving a transaction over NATS until readers can see it.
	// SyncTime is the duration, in seconds, of each successful request to make commits durable on a quorum.
	SyncTime Histogram
	// SyncErrors counts the sync requests that failed or timed out while waiting for commits to become durable
	// on a quorum.
	SyncErrors         Counter
	Fences             Counter // Times the database was fenced (closed to writers).
	Gaps               Counter // Times this replica missed transactions on NATS and had to fetch them.
	Merges             Counter // Times this replica fetched only the newest pages instead of each commit.
	Scans              Counter // Times the whole file was read and compared with the stored page checksums.
	Repairs            Counter // times the replica was repaired by fetching differing pages
	RepairedPages      Counter
	Mismatches         Counter // Times this replica's content did not match the expected checksum.
	Quarantined        Counter // Commits saved in quarantine because the cluster continued without them.
	AuditedPages       Counter // pages read from disk to verify their checksums
	DamagedPages       Counter // Pages on disk that did not match their checksum, counted at each detection.
	ServedPages        Counter // Pages read from the file to create or repair other nodes' replicas.
	ArchiveSegments    Counter // Segments (files of consecutive transactions) written to the archive.
	ArchiveCompactions Counter // Times that archive segments (files of consecutive transactions) were merged.
	ArchiveSnapshots   Counter // snapshots written to the archive
	ArchiveDeletes     Counter // objects deleted from the archive
	ArchiveErrors      Counter // archive jobs that failed and will be retried, and detections of damage in the archive
	ArchivePages       Counter // pages read from the database for the archive
	ArchivedAt         Gauge   // Unix time of the last successful write to the archive
	Checkpoints        Counter // Background WAL checkpoints run by this node.
	CheckpointTime     Counter // Seconds spent in background WAL checkpoints run by this node.
	HoldTime           Counter // seconds that writers were blocked so that the WAL could restart
	// PauseTime is the number of seconds for which a replica stopped applying commits in order to restart its
	// WAL. SQLite can restart a WAL only after a checkpoint has caught up with all commits.
	PauseTime Counter
	Restarts  Counter // Times the WAL restarted, that is, was reused from its beginning.
	// ForcedRestarts counts the times that writers were blocked so that the WAL could restart, whether or not
	// it then restarted.
	ForcedRestarts    Counter
	PostponedRestarts Counter // Times a replica could not restart its WAL, usually because of readers.
	LongestHold       Gauge   // Longest time, in seconds, that writers were blocked so that the WAL could restart.
	// RestartPostponedFor is the number of seconds for which this node has been unable to restart the WAL,
	// usually because of readers. It is 0 if no restart is overdue.
	RestartPostponedFor Gauge
}

// databaseMetrics maps each exported field of [Database] to its metric family. The type of the field,
// *Counter, *Gauge or *Histogram, determines the type of the metric.
var databaseMetrics = []struct {
	family
	field func(*Database) any
}{
	{databaseDesc("captured_commits_total", "Application commits read from the WAL."),
		func(db *Database) any { return &db.CapturedCommits }},
	{databaseDesc("captured_transactions_total", "Transactions shipped; coalesced commits count once."),
		func(db *Database) any { return &db.CapturedTxns }},
	{databaseDesc("captured_pages_total", "Page images shipped."),
		func(db *Database) any { return &db.CapturedPages }},
	{databaseDesc("applied_commits_total", "Commits applied to this replica."),
		func(db *Database) any { return &db.AppliedCommits }},
	{databaseDesc("applied_transactions_total", "Transactions applied to this replica."),
		func(db *Database) any { return &db.AppliedTxns }},
	{databaseDesc("gaps_total", "Gaps in the live stream, each filled by a pull."),
		func(db *Database) any { return &db.Gaps }},
	{databaseDesc("merges_total", "Times this read replica caught up by fetching only the newest image of each page."),
		func(db *Database) any { return &db.Merges }},
	{databaseDesc("scans_total", "Comparisons of the whole file with the page checksum table."),
		func(db *Database) any { return &db.Scans }},
	{databaseDesc("repairs_total", "Repairs of this replica by fetching the pages that differ."),
		func(db *Database) any { return &db.Repairs }},
	{databaseDesc("repaired_pages_total", "Pages written by repairs."),
		func(db *Database) any { return &db.RepairedPages }},
	{databaseDesc("checksum_mismatches_total",
		"Checksum mismatches on this replica, found before or after applying changes."),
		func(db *Database) any { return &db.Mismatches }},
	{databaseDesc("quarantined_commits_total", "Commits quarantined on this node."),
		func(db *Database) any { return &db.Quarantined }},
	{databaseDesc("wal_checkpoints_total", "Checkpoints run by this node."),
		func(db *Database) any { return &db.Checkpoints }},
	{databaseDesc("wal_restarts_total", "WAL restarts observed or performed by this node."),
		func(db *Database) any { return &db.Restarts }},
	{databaseDesc("wal_forced_restarts_total", "WAL restarts for which writers were blocked."),
		func(db *Database) any { return &db.ForcedRestarts }},
	{databaseDesc("wal_kept_restarts_total", "WAL restarts postponed by readers."),
		func(db *Database) any { return &db.PostponedRestarts }},
	{databaseDesc("audited_pages_total", "Pages read from disk to verify their checksums."),
		func(db *Database) any { return &db.AuditedPages }},
	{databaseDesc("damaged_pages_total",
		"Damaged pages found on disk, counted at each detection."),
		func(db *Database) any { return &db.DamagedPages }},
	{databaseDesc("served_pages_total",
		"Pages read from this node's file to seed or repair other nodes."),
		func(db *Database) any { return &db.ServedPages }},
	{databaseDesc("captured_bytes_total", "Bytes of the page images shipped, before compression."),
		func(db *Database) any { return &db.CapturedBytes }},
	{databaseDesc("sync_errors_total", "Sync requests that were not confirmed in time."),
		func(db *Database) any { return &db.SyncErrors }},
	{databaseDesc("fences_total", "Times the database was fenced (made read-only) on this node."),
		func(db *Database) any { return &db.Fences }},
	{databaseDesc("wal_checkpoint_seconds_total", "Time spent in checkpoints run by this node."),
		func(db *Database) any { return &db.CheckpointTime }},
	{databaseDesc("wal_hold_seconds_total", "Time that writers were blocked for WAL restarts."),
		func(db *Database) any { return &db.HoldTime }},
	{databaseDesc("wal_pause_seconds_total", "Time that applying was paused for WAL restarts."),
		func(db *Database) any { return &db.PauseTime }},
	{databaseDesc("archive_segments_total", "Segments written to the archive."),
		func(db *Database) any { return &db.ArchiveSegments }},
	{databaseDesc("archive_compactions_total", "Compactions of archive segments."),
		func(db *Database) any { return &db.ArchiveCompactions }},
	{databaseDesc("archive_snapshots_total", "Snapshots written to the archive."),
		func(db *Database) any { return &db.ArchiveSnapshots }},
	{databaseDesc("archive_deleted_objects_total", "Objects deleted from the archive."),
		func(db *Database) any { return &db.ArchiveDeletes }},
	{databaseDesc("archive_errors_total", "Archive operations that failed and were postponed."),
		func(db *Database) any { return &db.ArchiveErrors }},
	{databaseDesc("archive_read_pages_total", "Pages read from the database for the archive."),
		func(db *Database) any { return &db.ArchivePages }},
	{databaseDesc("wal_longest_hold_seconds", "Longest time that writers were blocked for a WAL restart."),
		func(db *Database) any { return &db.LongestHold }},
	{databaseDesc("wal_kept_seconds", "How long readers have been preventing a WAL restart; 0 if they are not."),
		func(db *Database) any { return &db.RestartPostponedFor }},
	{databaseDesc("archive_last_success_timestamp_seconds",
		"Unix time at which this node last wrote to the archive; 0 if it has not."),
		func(db *Database) any { return &db.ArchivedAt }},
	{databaseDesc("apply_seconds", "Time from receiving a live transaction to readers seeing it."),
		func(db *Database) any { return &db.ApplyDelay }},
	{databaseDesc("sync_seconds", "Time from a sync request until a majority has all commits on disk."),
		func(db *Database) any { return &db.SyncTime }},
}

// family is a metric family that has one series per database.
type family struct {
	name string
	desc *prometheus.Desc
}

func databaseDesc(name, help string) family {
	return family{name, prometheus.NewDesc("lsnode_"+name, help, []string{"database"}, nil)}
}

// databaseCollector collects the metrics of all databases. It builds the Prometheus values at each scrape
// and does not retain them.
type databaseCollector struct {
	mu  sync.Mutex
	all map[string]*Database // guarded by mu
	// forgotten accumulates the counts of removed databases, so that the totals never decrease. Guarded by mu.
	forgotten Database
}

func newDatabaseCollector() *databaseCollector {
	return &databaseCollector{all: map[string]*Database{}, forgotten: Database{began: time.Now()}}
}

func (d *databaseCollector) get(name string) *Database {
	d.mu.Lock()
	defer d.mu.Unlock()
	db, ok := d.all[name]
	if !ok {
		db = &Database{began: time.Now()}
		d.all[name] = db
	}
	return db
}

func (d *databaseCollector) forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if db := d.all[name]; db != nil {
		d.forgotten.addCounts(db)
	}
	delete(d.all, name)
}

// addCounts adds the counters and histograms of other to db.
func (db *Database) addCounts(other *Database) {
	for _, m := range databaseMetrics {
		switch field := m.field(db).(type) {
		case *Counter:
			field.Add(m.field(other).(*Counter).Value())
		case *Histogram:
			field.merge(m.field(other).(*Histogram))
		}
	}
}

// describe returns the descriptors of all families, and the summary rules of the gauges among them.
func (d *databaseCollector) describe() (all []*prometheus.Desc, rules map[*prometheus.Desc]summaryRule) {
	rules = map[*prometheus.Desc]summaryRule{}
	for _, m := range databaseMetrics {
		all = append(all, m.desc)
		if _, ok := m.field(new(Database)).(*Gauge); ok {
			rules[m.desc] = summaryRules[m.name]
		}
	}
	return all, rules
}

// collect passes each database's gauges to set, and sends its counters and histograms to ch. If totals is true, it
// sends only their sums.
func (d *databaseCollector) collect(ch chan<- prometheus.Metric, set gauges, totals bool) {
	d.mu.Lock()
	all := maps.Clone(d.all)
	total := &Database{began: d.forgotten.began}
	total.addCounts(&d.forgotten)
	d.mu.Unlock()
	for name, db := range all {
		for _, m := range databaseMetrics {
			if gauge, ok := m.field(db).(*Gauge); ok {
				set(m.desc, gauge.Value(), name)
			}
		}
		if totals {
			total.addCounts(db)
		} else {
			db.collectCounts(ch, name)
		}
	}
	if totals {
		total.collectCounts(ch, totalLabel)
	}
}

func (db *Database) collectCounts(ch chan<- prometheus.Metric, name string) {
	for _, m := range databaseMetrics {
		switch field := m.field(db).(type) {
		case *Counter:
			ch <- prometheus.MustNewConstMetricWithCreatedTimestamp(m.desc, prometheus.CounterValue, field.Value(),
				db.began, name)
		case *Histogram:
			count, sum, cumulative := field.Values()
			ch <- prometheus.MustNewConstHistogramWithCreatedTimestamp(m.desc, count, sum, cumulative, db.began, name)
		}
	}
}
