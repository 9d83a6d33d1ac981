package standby

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Metrics returns the handler for GET /metrics on a standby, a replica that follows the archive without joining
// the cluster.
//
// The replica's metrics are named lsnode_copy_*, unlike those of cluster nodes. This keeps a standby from
// triggering alerts that are meant for a cluster, such as one for a missing primary.
func (s *Standby) Metrics() http.Handler {
	registry := prometheus.NewRegistry()
	labels := prometheus.Labels{"database": s.database}
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "lsnode", Subsystem: "copy", Name: name, Help: help,
			ConstLabels: labels}, value)
	}
	registry.MustRegister(s.requests, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		gauge("txid", "Current TXID of the replica that follows an archive.",
			func() float64 { return float64(s.follower.Status().Position.TXID) }),
		gauge("commit_timestamp_seconds", "Unix time of the replica's newest commit; 0 if none has arrived since startup.",
			func() float64 { return unixSeconds(s.follower.Status().Time) }),
		gauge("current_timestamp_seconds",
			"Unix time at which the replica was last caught up with the archive; 0 if never since startup.",
			func() float64 { return unixSeconds(s.follower.Status().Current) }),
		gauge("failing_places", "Number of archive destinations that could not be read in the last poll.",
			func() float64 { return float64(len(s.destinationErrors())) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "lsnode", Subsystem: "copy", Name: "rereads_total", ConstLabels: labels,
			Help: "Number of full database downloads because the archive could not continue from the replica's position.",
		}, func() float64 { return float64(s.follower.Status().Anew) }))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}

// destinationErrors returns the errors of the destinations that the replica currently cannot follow.
func (s *Standby) destinationErrors() (errs []error) {
	for _, place := range s.follower.Status().Destinations {
		if place.Err != nil {
			errs = append(errs, place.Err)
		}
	}
	return errs
}
