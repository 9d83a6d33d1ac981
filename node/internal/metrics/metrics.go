package metrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
)

// Metrics is one node's metrics. The fields are counted by whoever does what
// they count.
type Metrics struct {
	RoleChanges     *prometheus.CounterVec // by "role": the one that began
	ArchiveRequests *Requests
	EarlyDrops      prometheus.Counter  // commits dropped from the log because of its bound on bytes, before they were old
	LogSync         prometheus.Observer // seconds that an fsync of the log took
	GuardFences     prometheus.Counter  // times that the guard closed the databases to writers in this node's stead

	ProxyRequests *prometheus.CounterVec // by "result": the proxy.Outcome
	SQLRequests   *prometheus.CounterVec // by "result"
	SQLWorkers    prometheus.Counter     // processes that were started to run clients' SQL

	registry  *prometheus.Registry
	databases *databases
}

// Sources are what is read at each scrape, so that nobody has to keep it true.
// They may be called from several goroutines at once and must not block.
type Sources struct {
	Version string            // of the program
	Status  func() api.Status // required
	// Lease returns for how many seconds this node may write still: 0 when it is
	// not primary, infinity when nobody else could be. Required.
	Lease func() float64
	// Followers returns where the followers stand, on the primary; elsewhere nothing.
	// Required.
	Followers func() []Follower
	// LogBytes returns the size of the node's log on disk. Required.
	LogBytes func() int64
}

// Follower is how far one follower has one database on its disk.
type Follower struct {
	Node, Database string
	TXID           uint64
	Lag            uint64 // commits that the primary has on disk and it has not
}

// buckets suit what takes from a fraction of a millisecond to tens of seconds.
func buckets() []float64 { return prometheus.ExponentialBuckets(0.000_1, 2.5, numBuckets) }

const numBuckets = 14

// New returns the metrics of a node.
func New(sources Sources) *Metrics {
	logSync := prometheus.NewHistogram(prometheus.HistogramOpts{
		Namespace: "lsnode", Name: "log_sync_seconds", Buckets: buckets(), Help: "Time that an fsync of the node's log took.",
	})
	m := &Metrics{
		LogSync: logSync, GuardFences: counter("guard_fences_total",
			"Times that the guard has closed the databases to writers in this node's stead."),
		RoleChanges:     counterVec("role_changes_total", "Roles that this node has taken up.", "role"),
		EarlyDrops:      counter("log_early_dropped_commits_total", "Commits dropped from the log because of its bound on bytes."),
		ArchiveRequests: NewRequests(),
		ProxyRequests:   counterVec("proxy_requests_total", "Requests to this node's proxies, by who answered them.", "result"),
		SQLRequests: counterVec("sql_requests_total", "Requests of SQL clients to this node, by what they came to.",
			"result"),
		SQLWorkers: counter("sql_workers_started_total", "Processes that this node has started to run clients' SQL."),
		registry:   prometheus.NewRegistry(),
		databases:  newDatabases(),
	}
	for _, role := range lived { // present before the first event, so that a rate sees it
		m.RoleChanges.WithLabelValues(string(role))
	}
	m.registry.MustRegister(m.RoleChanges, m.EarlyDrops, m.ArchiveRequests, m.ProxyRequests, m.SQLRequests, m.SQLWorkers,
		gauge("lease_remaining_seconds",
			"Time for which this node may write still; 0 when it is not primary, +Inf when no other node could be.",
			sources.Lease),
		gauge("log_bytes", "Size of the node's log on disk.", func() float64 { return float64(sources.LogBytes()) }))
	m.registry.MustRegister(m.databases, logSync, m.GuardFences, newStatusCollector(sources),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler answers GET /metrics.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

// Database returns the metrics of a database; the same ones each time it is
// called with that name, until it is forgotten.
func (m *Metrics) Database(name string) *Database { return m.databases.of(name) }

// Forget drops the metrics of a database that is replicated no more. What is
// still counted on the old ones goes nowhere.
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

// Took counts a role that this node takes up.
func (m *Metrics) Took(role cluster.Role) { m.RoleChanges.WithLabelValues(string(role)).Inc() }
