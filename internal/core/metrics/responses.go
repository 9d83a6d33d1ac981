package metrics

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Responses measures the responses of a node's proxies. It is safe for concurrent use.
type Responses struct {
	total   *prometheus.CounterVec
	seconds prometheus.Histogram
	// byStatus caches the counters of total, so that a response needs no lookup by label.
	byStatus [1000]atomic.Pointer[prometheus.Counter]
}

func newResponses() *Responses {
	r := &Responses{
		total: counterVec("proxy_responses_total", "Responses from this node's proxies, by HTTP status.", "code"),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "lsnode", Name: "proxy_response_seconds", Buckets: buckets(),
			Help: "Time from a request's arrival at this node's proxies until its response starts.",
		}),
	}
	// Export the proxy's own errors at zero, so that Prometheus's rate() sees their first increment.
	r.total.WithLabelValues("502")
	r.total.WithLabelValues("503")
	return r
}

// Observe records one response. Its HTTP status must have three digits.
func (r *Responses) Observe(status int, elapsed time.Duration) {
	counter := r.byStatus[status].Load()
	if counter == nil {
		created := r.total.WithLabelValues(strconv.Itoa(status))
		counter = &created
		r.byStatus[status].Store(counter)
	}
	(*counter).Inc()
	r.seconds.Observe(elapsed.Seconds())
}
