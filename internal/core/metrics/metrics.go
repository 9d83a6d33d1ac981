package metrics

import (
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
)

// Metrics holds one node's metrics. Each exported field is updated by the component that it measures.
type Metrics struct {
	RoleChanges     *prometheus.CounterVec // Role changes of this node; the label "role" is the new role.
	ArchiveRequests *Requests
	// EarlyDrops counts the unarchived commits that the transaction log has dropped to stay within its size
	// limit.
	EarlyDrops prometheus.Counter
	// LogSync records how long it takes, in seconds, to fsync new commits in the node's transaction log. Only
	// fsyncs of the log's newest segment file are measured.
	LogSync prometheus.Observer
	// GuardFences counts the times this node found that the guard (its watchdog process) had made the databases
	// read-only.
	GuardFences prometheus.Counter

	ProxyRequests *prometheus.CounterVec // Requests to this node's proxies; the label "result" is the proxy.Outcome.
	SQLRequests   *prometheus.CounterVec // Requests from SQL clients; the label "result" is their outcome.
	SQLWorkers    prometheus.Counter     // SQL worker processes started

	ProxyResponses *Responses         // Responses from this node's proxies to their clients.
	ProxyRepeats   prometheus.Counter // Reads that failed on this follower, and got the primary's response instead.

	failovers  prometheus.Counter
	wasPrimary atomic.Bool // since this process started

	registry  *prometheus.Registry
	databases *databaseCollector
}

// Sources supplies the values that are read at each scrape. The functions may be called concurrently and
// must not block.
type Sources struct {
	Version string            // version of the binary
	Status  func() api.Status // Status returns the node's current status. Required.
	// Lease returns the number of seconds for which this node may still write: 0 if it is not primary, infinity
	// if it is the sole voter. Required.
	Lease func() float64
	// Followers returns the positions of the followers that have responded recently. It returns nil unless this
	// node is primary. Required.
	Followers func() []Follower
	// LogBytes returns the size of the node's transaction log on disk. Required.
	LogBytes func() int64
	// Summary selects totals in place of each database's series, except for databases that have problems.
	Summary bool
}

// Follower is one follower's durable position in one database.
type Follower struct {
	Node, Database string
	TXID           uint64
	Lag            uint64 // commits that are durable on the primary but not on the follower
}

// buckets returns the histogram bucket bounds, which range from 0.1 ms to about 15 s.
func buckets() []float64 { return prometheus.ExponentialBuckets(0.000_1, 2.5, numBuckets) }

const numBuckets = 14

// New returns the metrics of a node.
func New(sources Sources) *Metrics {
	logSync := prometheus.NewHistogram(prometheus.HistogramOpts{
		Namespace: "lsnode", Name: "log_sync_seconds", Buckets: buckets(), Help: "Duration of fsync calls on the node's log.",
	})
	m := &Metrics{
		LogSync: logSync, GuardFences: counter("guard_fences_total",
			"Times the guard fenced the databases on behalf of this node."),
		RoleChanges:     counterVec("role_changes_total", "Role changes of this node, by new role.", "role"),
		EarlyDrops:      counter("log_early_dropped_commits_total", "Unarchived commits dropped from the log because of its size limit."),
		ArchiveRequests: NewRequests(),
		ProxyRequests:   counterVec("proxy_requests_total", "Requests to this node's proxies, by outcome.", "result"),
		ProxyResponses:  newResponses(),
		ProxyRepeats:    counter("proxy_repeated_reads_total", "Reads that failed on this follower, and were repeated on the primary."),
		SQLRequests: counterVec("sql_requests_total", "SQL client requests to this node, by outcome.",
			"result"),
		SQLWorkers: counter("sql_workers_started_total", "SQL worker processes started by this node."),
		failovers:  counter("failovers_total", "Times this node became primary other than by a switchover or a start."),
		registry:   prometheus.NewRegistry(),
		databases:  newDatabaseCollector(),
	}
	// Export the role-change counters at zero, so that Prometheus's rate() sees their first increment.
	for _, role := range countedRoles {
		m.RoleChanges.WithLabelValues(string(role))
	}
	m.registry.MustRegister(m.RoleChanges, m.failovers, m.EarlyDrops, m.ArchiveRequests, m.ProxyRequests, m.SQLRequests, m.SQLWorkers,
		gauge("lease_remaining_seconds",
			"Time left on this node's write lease; 0 if it is not primary, +Inf if no other node can become primary.",
			sources.Lease),
		gauge("log_bytes", "Size of the node's log on disk.", func() float64 { return float64(sources.LogBytes()) }))
	m.registry.MustRegister(logSync, m.GuardFences, m.ProxyRepeats, m.ProxyResponses.total, m.ProxyResponses.seconds,
		newStatusCollector(sources, m.databases),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler returns the handler for GET /metrics.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

// Database returns the metrics of a database, creating them if needed. It returns the same value for a name
// until Forget is called.
func (m *Metrics) Database(name string) *Database { return m.databases.get(name) }

// Forget drops the metrics of a database that is no longer replicated. Later updates to its old [Database]
// value are not exported.
func (m *Metrics) Forget(name string) { m.databases.forget(name) }

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "lsnode", Name: name, Help: help})
}

func gauge(name, help string, value func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "lsnode", Name: name, Help: help}, value)
}

func counterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "lsnode", Name: name, Help: help}, labels)
}

// CountRoleChange counts a transition of this node to role.
func (m *Metrics) CountRoleChange(role cluster.Role) {
	m.RoleChanges.WithLabelValues(string(role)).Inc()
}

// CountPromotion counts a term of this node as a failover unless it was planned. A primary that succeeds itself without
// a restart had lost its lease.
func (m *Metrics) CountPromotion(cause state.Cause) {
	again := m.wasPrimary.Swap(true)
	if cause != state.CauseSwitchover && cause != state.CauseStart && (cause != state.CauseRestart || again) {
		m.failovers.Inc()
	}
}
