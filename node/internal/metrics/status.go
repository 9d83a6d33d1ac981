package metrics

import (
	"math"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/node/api"
)

var (
	roles = [...]api.Role{api.RolePrimary, api.RoleFollower, api.RoleCandidate, api.RoleFenced, api.RoleWitness}
	// countedRoles are the roles for which the role-change counter is exported from the start, at zero.
	// Candidate is omitted because it is transient.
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

// statusCollector derives gauges from the node's status and its followers' positions at each scrape.
type statusCollector struct {
	version   string
	status    func() api.Status
	followers func() []Follower
	all       []*prometheus.Desc // Every metric descriptor of this collector; Describe sends them.

	paused, rotating, timing, timingLease                *prometheus.Desc
	info, role, epoch, hasPrimary, nodes                 *prometheus.Desc
	state, dbEpoch, txid, synced, lag, lagTxids, walSize *prometheus.Desc
	quarantined, damaged, guard, restarts, failing       *prometheus.Desc
	guardLate, guardLateWorst                            *prometheus.Desc
	diskFree, diskSize, diskFailing                      *prometheus.Desc
	archiveState, archived, archivedAt                   *prometheus.Desc
	backlog, backlogBytes, backlogAge                    *prometheus.Desc
	proven, tested                                       *prometheus.Desc
	destState, destTXID, destBacklog, destBacklogAge     *prometheus.Desc
	vote, mayFail, followerTXID, followerLag             *prometheus.Desc
	changesTXID, changesBytes, changesSent, changesWait  *prometheus.Desc
}

func newStatusCollector(sources Sources) *statusCollector {
	var all []*prometheus.Desc
	d := func(name, help string, labels ...string) *prometheus.Desc {
		desc := prometheus.NewDesc("lsnode_"+name, help, labels, nil)
		all = append(all, desc)
		return desc
	}
	c := &statusCollector{
		version: sources.Version, status: sources.Status, followers: sources.Followers,
		info:       d("info", "Always 1; its labels say which node this is.", "cluster", "node", "id", "version"),
		role:       d("role", "1 for the role that this node has, 0 for the others.", "role"),
		epoch:      d("epoch", "The highest epoch that this node knows of; each election takes the next one."),
		hasPrimary: d("has_primary", "1 when this node knows a primary."),
		paused:     d("paused", "1 while failover is paused: no node takes over if the primary dies."),
		rotating:   d("token_rotation", "1 while the cluster's token is being changed; the status says what is waited for."),
		nodes:      d("nodes", "Members of the cluster as this node sees them.", "voter", "alive"),
		guard:      d("guard_alive", "1 while this node's guard is alive, 0 when it has none."),
		restarts:   d("guard_restarts_total", "Times that this node's guard has died and was started again."),
		guardLate: d("guard_late_fences",
			"How often a guard of this node has closed databases to writers so late that another node may have opened its copies before, "+
				"since its data dir was made."),
		guardLateWorst: d("guard_late_seconds", "By how much it was late at worst."),
		diskFree:       d("disk_free_bytes", "Room left for this node on a file system that it writes to.", "path"),
		diskSize:       d("disk_size_bytes", "Size of a file system that this node writes to.", "path"),
		diskFailing: d("disk_failing",
			"1 while nothing can be written to a file system, since it is read-only, fails or hangs; the status has the words.",
			"path"),
		state: d("database_state", "1 for the state that the database has here, 0 for the others.", "database", "state"),
		failing: d("database_error",
			"1 while something stands in the way of the database here, a full disk, say; the status has the words.", "database"),
		dbEpoch:      d("database_epoch", "Epoch of the database's position here.", "database"),
		txid:         d("database_txid", "TXID of the database's position here.", "database"),
		synced:       d("database_synced_txid", "TXID known to be durable on a majority.", "database"),
		lag:          d("lag_seconds", "Time since this node last knew itself to be at the primary's position.", "database"),
		lagTxids:     d("lag_transactions", "Commits of the primary that are known here and not applied.", "database"),
		walSize:      d("wal_bytes", "Size of the database's WAL.", "database"),
		damaged:      d("unrepaired_pages", "Pages of this copy found damaged and not repaired yet.", "database"),
		archiveState: d("archive_state", "1 for the state that the archive has, 0 for the others.", "state"),
		archived:     d("archive_txid", "TXID up to which the database is archived, as far as known here.", "database"),
		archivedAt: d("archive_commit_timestamp_seconds",
			"Unix time of the newest commit that is archived, as far as known here.", "database"),
		backlog: d("archive_backlog_transactions", "Commits that are not archived, as far as known here.", "database"),
		backlogBytes: d("archive_backlog_bytes", "Bytes in the log of commits that are not archived; on the primary.",
			"database"),
		backlogAge: d("archive_backlog_seconds",
			"Time for which the oldest commit has been waiting to be archived; on the primary.", "database"),
		proven: d("archive_proven_timestamp_seconds",
			"Unix time at which it was last seen that the store has all that a restore would read.", "database"),
		tested: d("archive_tested_timestamp_seconds",
			"Unix time at which the database was last restored from the archive for real, to try it out.", "database"),
		vote:        d("archive_vote", "1 for what the archive does as the third voter of two hosts, 0 for the others.", "state"),
		mayFail:     d("hosts_may_fail", "How many more hosts may fail now without an end of writes."),
		quarantined: d("quarantine_commits", "Commits of the database in quarantine on this node.", "database"),
		changesTXID: d("changes_txid",
			"TXID up to which this node's list of changed rows goes; lsnode_database_synced_txid is where it should be.",
			"database"),
		changesBytes: d("changes_list_bytes", "Size of this node's list of changed rows.", "database"),
		changesSent: d("changes_sent_txid",
			"TXID up to which a receiver has taken the changed rows; lsnode_changes_txid is where it should be.", "database",
			"receiver"),
		changesWait: d("changes_waiting_seconds",
			"Time since when changed rows can't be sent to a receiver; 0 while they can, and on nodes that are not primary.",
			"database", "receiver"),

		followerTXID: d("follower_txid", "TXID up to which a follower has the database on disk; on the primary.",
			"database", "follower"),
		followerLag: d("follower_lag_transactions",
			"Commits that the primary has on disk and the follower has not, when it last answered; on the primary.",
			"database", "follower"),
	}
	c.timing = d("timing_level", "1 for the timing level in force on this node, 0 for the others.", "level")
	c.timingLease = d("timing_lease_seconds", "Length of the lease at this node's timing level.")
	c.describeDestinations(d)
	c.all = all
	return c
}

// describeDestinations creates the per-destination gauges of an archive with several destinations. The
// other archive gauges describe all destinations together.
func (c *statusCollector) describeDestinations(d func(name, help string, labels ...string) *prometheus.Desc) {
	c.destState = d("archive_place_state",
		"1 for the state that one of several places of the archive has, 0 for the others.", "place", "state")
	c.destTXID = d("archive_place_txid", "TXID up to which the database is in that place, as far as known here.",
		"database", "place")
	c.destBacklog = d("archive_place_backlog_transactions", "Commits that are not in that place, as far as known here.",
		"database", "place")
	c.destBacklogAge = d("archive_place_backlog_seconds",
		"Time for which the oldest commit has been waiting to get there; on the primary.", "database", "place")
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
	set(c.info, 1, st.Cluster, st.Node, st.ID, c.version)
	for _, role := range roles {
		set(c.role, boolToFloat(st.Role == role), string(role))
	}
	set(c.epoch, float64(st.Epoch))
	set(c.hasPrimary, boolToFloat(st.Primary != ""))
	set(c.paused, boolToFloat(st.Paused != nil))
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
	c.collectFollowers(set)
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
