package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lsnode/lsnode/node/api"
)

// describeHTTPS creates the gauges for the cluster's certificates.
func (c *statusCollector) describeHTTPS(d func(name, help string, labels ...string) *prometheus.Desc) {
	c.certificateStart = d("certificate_start_timestamp_seconds",
		"Unix time from which the certificate of a name in --https is valid; absent if the name has none.", "name")
	c.certificateExpiry = d("certificate_expiry_timestamp_seconds",
		"Unix time at which the certificate of a name in --https expires; absent if the name has none.", "name")
}

func (c *statusCollector) collectHTTPS(https *api.HTTPS, set gauges) {
	if https == nil {
		return
	}
	for _, n := range https.Names {
		if !n.NotAfter.IsZero() {
			set(c.certificateStart, float64(n.NotBefore.Unix()), n.Name)
			set(c.certificateExpiry, float64(n.NotAfter.Unix()), n.Name)
		}
	}
}
