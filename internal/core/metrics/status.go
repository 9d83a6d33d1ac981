package metrics

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

var (
	roles = [...]api.Role{api.RolePrimary, api.RoleFollower, api.RoleCandidate, api.RoleFenced, api.RoleWitness}
	// countedRoles are the roles for which the role-change counter is exported from the start, at zero. The
	// candidate role is omitted because a node holds it only briefly.
	countedRoles = [...]api.Role{api.RolePrimary, api.RoleFollower, api.RoleFenced}
	states       = [...]api.State{
		api.StatePrimary, api.StateStreaming, api.StateCatchingUp, api.StateSeeding,
		api.StateRepairing, api.StateFenced, api.StateRefused, api.StateUnmade,
	}
	voteStates = [...]api.VoteState{api.VotePossible, api.VoteWaiting, api.VoteUnneeded, api.VoteReady, api.VoteNeeded,
		api.VoteUnreachable}
	archiveStates = [...]api.ArchiveState{api.ArchiveOK, api.ArchiveLagging, api.ArchiveFailing, api.ArchiveOff,
		api.ArchiveUnknown}
)

// statusCollector derives gauges from the node's status and its followers' positions at each scrape. It
// also exports the databases' own metrics, because a summary needs all gauges of a database together.
type statusCollector struct {
	version   string
	status    func() api.Status
	followers func() []Follower
	databases *databaseCollector
	summary   bool
	rules     map[*prometheus.Desc]summaryRule // has an entry for each per-database gauge
	all       []*prometheus.Desc               // Every metric descriptor of this collector; Describe sends them.

	paused, rotating, timing, timingLease, problems      *prometheus.Desc
	info, role, epoch, hasPrimary, nodes, natsFailing    *prometheus.Desc
	state, dbEpoch, txid, synced, lag, lagTxids, walSize *prometheus.Desc
	quarantined, damaged, guard, restarts, failing       *prometheus.Desc
	guardLate, guardLateWorst                            *prometheus.Desc
	diskFree, diskSize, diskFailing                      *prometheus.Desc
	archiveState, archived, archivedAt                   *prometheus.Desc
	backlog, backlogBytes, backlogAge                    *prometheus.Desc
	proven, tested                                       *prometheus.Desc
	destState, destTXID, destBacklog, destBacklogAge     *prometheus.Desc
	vote, mayFail, followerTXID, followerLag             *prometheus.Desc
	settingDiffers, retention, expiryBlocked             *prometheus.Desc
	applicationUp, applicationFailures                   *prometheus.Desc
	certificateStart, certificateExpiry                  *prometheus.Desc
	changesTXID, changesBytes, changesSent, changesWait  *prometheus.Desc
}

// describer creates the descriptor of the metric "lsnode_" + name, and adds it to the collector.
type describer func(name, help string, labels ...string) *prometheus.Desc

func newStatusCollector(sources Sources, databases *databaseCollector) *statusCollector {
	all, rules := databases.describe()
	d := func(name, help string, labels ...string) *prometheus.Desc {
		desc := prometheus.NewDesc("lsnode_"+name, help, labels, nil)
		all = append(all, desc)
		if len(labels) > 0 && labels[0] == "database" {
			rules[desc] = summaryRules[name]
		}
		return desc
	}
	c := &statusCollector{
		version: sources.Version, status: sources.Status, followers: sources.Followers,
		databases: databases, summary: sources.Summary, rules: rules,
	}
	c.describeCluster(d)
	c.describeHost(d)
	c.describeReplication(d)
	c.describeArchive(d)
	c.describeChanges(d)
	c.describeDestinations(d)
	c.describeSettings(d)
	c.describeApplication(d)
	c.describeHTTPS(d)
	c.all = all
	return c
}

// describeCluster creates the gauges for this node's role and its view of the cluster.
func (c *statusCollector) describeCluster(d describer) {
	c.info = d("info", "Always 1; the labels identify this node.", "cluster", "node", "id", "version")
	c.role = d("role", "1 for this node's current role, 0 for the others.", "role")
	c.epoch = d("epoch", "Highest epoch known to this node; each election increments it.")
	c.hasPrimary = d("has_primary", "1 if this node knows of a primary.")
	c.paused = d("paused", "1 while failover is paused: no node takes over if the primary dies.")
	c.rotating = d("token_rotation", "1 while the cluster's token is being rotated; see lsnode status for progress.")
	c.nodes = d("nodes", "Members of the cluster as this node sees them.", "voter", "alive")
	c.mayFail = d("hosts_may_fail", "Number of additional hosts that can fail without stopping writes.")
	c.vote = d("archive_vote", "1 for the archive's current state as the third voter of two hosts, 0 for the others.",
		"state")
	c.timing = d("timing_level", "1 for the timing level in force on this node, 0 for the others.", "level")
	c.timingLease = d("timing_lease_seconds", "Length of the lease at this node's timing level.")
	c.problems = d("problems", "Problems of this kind that this node knows of; see lsnode health --cluster.", "kind")
}

// describeHost creates the metrics for this node's guard, its disks and its connection to NATS.
func (c *statusCollector) describeHost(d describer) {
	c.guard = d("guard_alive", "1 while this node's guard is alive, 0 when it has none.")
	c.restarts = d("guard_restarts_total", "Times this node's guard died and was restarted.")
	c.guardLate = d("guard_late_fences",
		"Times this node's guard fenced the databases so late that another node may already have been writable, "+
			"since the data directory was created.")
	c.guardLateWorst = d("guard_late_seconds", "Longest time by which the guard was late to fence the databases.")
	c.diskFree = d("disk_free_bytes", "Space available to this node on a file system that it writes to.", "path")
	c.diskSize = d("disk_size_bytes", "Size of a file system that this node writes to.", "path")
	c.diskFailing = d("disk_failing",
		"1 while a file system is read-only, failing or hung; see lsnode status for details.",
		"path")
	c.natsFailing = d("nats_failing",
		"1 while this node cannot connect to the external NATS server, or is denied its use; absent without --nats.")
}

// describeReplication creates the gauges for each database's state, and for its position on this node and the followers.
func (c *statusCollector) describeReplication(d describer) {
	c.state = d("database_state", "1 for the database's current state on this node, 0 for the others.", "database", "state")
	c.failing = d("database_error",
		"1 while the database has an error on this node, such as a full disk; see lsnode status for details.", "database")
	c.dbEpoch = d("database_epoch", "Epoch of the database's position on this node.", "database")
	c.txid = d("database_txid", "TXID of the database's position on this node.", "database")
	c.synced = d("database_synced_txid", "TXID known to be durable on a majority.", "database")
	c.lag = d("lag_seconds", "Replication lag: time since this node was last known to be at the primary's position.",
		"database")
	c.lagTxids = d("lag_transactions", "Commits on the primary that this node knows of but has not applied.", "database")
	c.walSize = d("wal_bytes", "Size of the database's WAL.", "database")
	c.damaged = d("unrepaired_pages", "Damaged pages of this replica that are not repaired yet.", "database")
	c.quarantined = d("quarantine_commits", "Commits of the database in quarantine on this node.", "database")
	c.followerTXID = d("follower_txid", "Last TXID that a follower has on disk; primary only.",
		"database", "follower")
	c.followerLag = d("follower_lag_transactions",
		"Commits on the primary's disk that the follower lacked at its last response; primary only.",
		"database", "follower")
}

// describeArchive creates the gauges for the archive's state, backlog and checks.
func (c *statusCollector) describeArchive(d describer) {
	c.archiveState = d("archive_state", "1 for the archive's current state, 0 for the others.", "state")
	c.archived = d("archive_txid", "Last archived TXID of the database, as known to this node.", "database")
	c.archivedAt = d("archive_commit_timestamp_seconds",
		"Unix time of the newest archived commit, as known to this node.", "database")
	c.backlog = d("archive_backlog_transactions", "Commits not yet archived, as known to this node.", "database")
	c.backlogBytes = d("archive_backlog_bytes", "Log bytes of commits not yet archived; primary only.",
		"database")
	c.backlogAge = d("archive_backlog_seconds",
		"Age of the oldest commit waiting to be archived; primary only.", "database")
	c.proven = d("archive_proven_timestamp_seconds",
		"Unix time of the last check that found every object needed for a restore in the archive.", "database")
	c.tested = d("archive_tested_timestamp_seconds",
		"Unix time of the last successful test restore of the database.", "database")
}

// describeChanges creates the gauges for change data capture.
func (c *statusCollector) describeChanges(d describer) {
	c.changesTXID = d("changes_txid",
		"Last TXID in this node's change log; compare with lsnode_database_synced_txid.",
		"database")
	c.changesBytes = d("changes_list_bytes", "Size of this node's change log.", "database")
	c.changesSent = d("changes_sent_txid",
		"Last TXID delivered to a sink; compare with lsnode_changes_txid.", "database",
		"receiver")
	c.changesWait = d("changes_waiting_seconds",
		"How long delivery to a sink has been failing; 0 if it works or this node is not primary.",
		"database", "receiver")
}

// describeDestinations creates the per-destination gauges of an archive with several destinations. The
// other archive gauges describe all destinations together.
func (c *statusCollector) describeDestinations(d describer) {
	c.destState = d("archive_place_state",
		"1 for the current state of an archive destination, 0 for the others.", "place", "state")
	c.destTXID = d("archive_place_txid", "Last TXID archived to the destination, as known to this node.",
		"database", "place")
	c.destBacklog = d("archive_place_backlog_transactions", "Commits not yet archived to the destination, as known to this node.",
		"database", "place")
	c.destBacklogAge = d("archive_place_backlog_seconds",
		"Age of the oldest commit waiting to be archived to the destination; primary only.", "database", "place")
}

// gauges is a function that emits one gauge sample during a scrape.
type gauges func(d *prometheus.Desc, value float64, labels ...string)

// txid parses a hexadecimal TXID and emits it as a gauge. It emits nothing if txid is empty or invalid.
func (set gauges) txid(d *prometheus.Desc, txid string, labels ...string) {
	if n, err := strconv.ParseUint(txid, 16, 64); err == nil {
		set(d, float64(n), labels...)
	}
}

// time emits an RFC 3339 time as a gauge in Unix seconds. It emits nothing if text is empty or invalid.
func (set gauges) time(d *prometheus.Desc, text string, labels ...string) {
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
		set(d, float64(at.UnixMilli())/1000, labels...)
	}
}

// Describe implements [prometheus.Collector].
func (c *statusCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.all {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (c *statusCollector) Collect(ch chan<- prometheus.Metric) {
	st := c.status()
	set := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	if c.summary {
		s := &summary{rules: c.rules, emit: set}
		defer s.flush()
		set = s.set
	}
	c.databases.collect(ch, set, c.summary)
	set(c.info, 1, st.Cluster, st.Node, st.ID, c.version)
	for _, role := range roles {
		set(c.role, boolToFloat(st.Role == role), string(role))
	}
	set(c.epoch, float64(st.Epoch))
	set(c.hasPrimary, boolToFloat(st.Primary != ""))
	set(c.paused, boolToFloat(st.Paused != nil))
	if st.NATS != nil {
		set(c.natsFailing, boolToFloat(st.NATS.Error != ""))
	}
	c.collectTiming(st.Timing, set)
	set(c.rotating, boolToFloat(st.Token.Rotation != nil))
	set(c.guard, boolToFloat(st.Guard.State == api.GuardAlive))
	set(c.guardLate, float64(st.Guard.Late))
	set(c.guardLateWorst, st.Guard.LateMS/1000)
	for _, disk := range st.Disks {
		set(c.diskFree, float64(disk.FreeBytes), disk.Path)
		set(c.diskSize, float64(disk.SizeBytes), disk.Path)
		set(c.diskFailing, boolToFloat(disk.Error != ""), disk.Path)
	}
	ch <- prometheus.MustNewConstMetric(c.restarts, prometheus.CounterValue, float64(st.Guard.Restarts))
	for _, state := range archiveStates {
		set(c.archiveState, boolToFloat(st.Archive.State == state), string(state))
	}
	for _, db := range st.Archive.Databases {
		c.collectArchive(db, set)
	}
	for _, p := range st.Archive.Places {
		c.collectDestination(p, set)
	}
	if vote := st.Archive.Vote; vote != nil {
		for _, state := range voteStates {
			set(c.vote, boolToFloat(vote.State == state), string(state))
		}
	}
	set(c.mayFail, float64(st.Voters.MayFail))
	problems := map[string]float64{}
	for _, kind := range health.Kinds {
		problems[kind] = 0
	}
	for _, p := range st.Problems {
		problems[p.Kind]++
	}
	for kind, count := range problems {
		set(c.problems, count, kind)
	}
	c.collectFollowers(set)
	c.collectSettings(st, set)
	c.collectApplication(st, set)
	c.collectHTTPS(st.HTTPS, set)
	var count [2][2]int // Number of nodes, indexed by [is voter][is alive], with 1 for true.
	for _, n := range st.Nodes {
		count[int(boolToFloat(n.Voter))][int(boolToFloat(n.Alive))]++
	}
	for voter := range count {
		for alive := range count[voter] {
			set(c.nodes, float64(count[voter][alive]), strconv.FormatBool(voter == 1), strconv.FormatBool(alive == 1))
		}
	}
	seen := map[string]bool{} // Emit each database name only once, because duplicate labels would fail the whole scrape.
	for _, db := range st.Databases {
		db.Name = strings.ToValidUTF8(db.Name, "?") // a rejected file can have any name
		if !seen[db.Name] {
			seen[db.Name] = true
			c.collectDatabase(db, set)
		}
	}
}

func (c *statusCollector) collectTiming(t *api.Timing, set gauges) {
	if t == nil {
		return
	}
	for level := lease.LevelLAN; level <= lease.LevelWAN; level++ {
		set(c.timing, boolToFloat(t.Level == level.String()), level.String())
	}
	set(c.timingLease, t.LeaseMS/1000)
}

func (c *statusCollector) collectDatabase(db api.Database, set gauges) {
	for _, state := range states {
		set(c.state, boolToFloat(db.State == state), db.Name, string(state))
	}
	set(c.failing, boolToFloat(db.Error != ""), db.Name)
	set(c.dbEpoch, float64(db.Epoch), db.Name)
	set.txid(c.txid, db.TXID, db.Name)
	set.txid(c.synced, db.SyncedTXID, db.Name)
	lag := db.LagMS / 1000
	if db.LagUnknown {
		lag = math.NaN()
	}
	set(c.lag, lag, db.Name)
	set(c.lagTxids, float64(db.LagTXIDs), db.Name)
	set(c.walSize, float64(db.WALBytes), db.Name)
	set(c.damaged, float64(db.DamagedPages), db.Name)
	set(c.quarantined, float64(db.Quarantined), db.Name)
	if list := db.Changes; list != nil {
		set.txid(c.changesTXID, list.TXID, db.Name)
		set(c.changesBytes, float64(list.Bytes), db.Name)
		for _, r := range list.Receivers {
			set.txid(c.changesSent, r.TXID, db.Name, r.Name)
			waiting := 0.0
			if since, err := time.Parse(time.RFC3339, r.Since); err == nil {
				waiting = time.Since(since).Seconds()
			}
			set(c.changesWait, waiting, db.Name, r.Name)
		}
	}
}

func (c *statusCollector) collectArchive(db api.ArchiveDatabase, set gauges) {
	set.txid(c.archived, db.TXID, db.Name)
	set.time(c.archivedAt, db.At, db.Name)
	set.time(c.proven, db.ProvenAt, db.Name)
	set.time(c.tested, db.TestedAt, db.Name)
	set(c.backlog, float64(db.Backlog), db.Name)
	set(c.backlogBytes, float64(db.BacklogBytes), db.Name)
	set(c.backlogAge, db.BacklogSeconds, db.Name)
}

func (c *statusCollector) collectDestination(p api.ArchivePlace, set gauges) {
	for _, state := range archiveStates {
		set(c.destState, boolToFloat(p.State == state), p.URL, string(state))
	}
	for _, db := range p.Databases {
		set.txid(c.destTXID, db.TXID, db.Name, p.URL)
		set(c.destBacklog, float64(db.Backlog), db.Name, p.URL)
		set(c.destBacklogAge, db.BacklogSeconds, db.Name, p.URL)
	}
}

func (c *statusCollector) collectFollowers(set gauges) {
	// Emit each database and follower pair only once, because duplicate labels would fail the whole scrape.
	seen := map[[2]string]bool{}
	for _, f := range c.followers() {
		if key := [2]string{f.Database, f.Node}; !seen[key] {
			seen[key] = true
			set(c.followerTXID, float64(f.TXID), f.Database, f.Node)
			set(c.followerLag, float64(f.Lag), f.Database, f.Node)
		}
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
