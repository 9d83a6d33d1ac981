package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lsnode/lsnode/archive/store"
)

// Requests counts requests to an archive's store. It implements [prometheus.Collector].
type Requests struct {
	done     *prometheus.CounterVec // Completed requests, labeled by request "kind" and by "result" (ok or error).
	sent     *prometheus.CounterVec // payload bytes sent, by "kind"
	received *prometheus.CounterVec // payload bytes received, by "kind"
}

// NewRequests returns request counters that start at zero.
func NewRequests() *Requests {
	return &Requests{
		done:     counterVec("archive_requests_total", "Requests to the archive's store.", "kind", "result"),
		sent:     counterVec("archive_sent_bytes_total", "Bytes of content sent to the archive's store.", "kind"),
		received: counterVec("archive_received_bytes_total", "Bytes of content received from the archive's store.", "kind"),
	}
}

// Count records one request. It can be used as a [store.Observer].
func (r *Requests) Count(q store.Request) {
	result := "ok"
	if q.Err != nil {
		result = "error"
	}
	r.done.WithLabelValues(string(q.Kind), result).Inc()
	r.sent.WithLabelValues(string(q.Kind)).Add(float64(q.Sent))
	r.received.WithLabelValues(string(q.Kind)).Add(float64(q.Received))
}

// Describe implements [prometheus.Collector].
func (r *Requests) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range []*prometheus.CounterVec{r.done, r.sent, r.received} {
		c.Describe(ch)
	}
}

// Collect implements [prometheus.Collector].
func (r *Requests) Collect(ch chan<- prometheus.Metric) {
	for _, c := range []*prometheus.CounterVec{r.done, r.sent, r.received} {
		c.Collect(ch)
	}
}
