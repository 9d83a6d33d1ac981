package metrics

import (
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

// describeHTTPS creates the gauges for the certificates of the first proxy.
func (c *statusCollector) describeHTTPS(d describer) {
	c.certificateStart = d("certificate_start_timestamp_seconds",
		"Unix time from which the certificate of a name in --https, or the file of --https-cert, is valid; absent if the name has none.", "name")
	c.certificateExpiry = d("certificate_expiry_timestamp_seconds",
		"Unix time at which the certificate of a name in --https, or the file of --https-cert, expires; absent if the name has none.", "name")
}

func (c *statusCollector) collectHTTPS(https *api.HTTPS, set gauges) {
	if https == nil {
		return
	}
	all := https.Names
	if https.File != nil {
		all = append(slices.Clip(all), *https.File)
	}
	for _, n := range all {
		if !n.NotAfter.IsZero() {
			set(c.certificateStart, float64(n.NotBefore.Unix()), n.Name)
			set(c.certificateExpiry, float64(n.NotAfter.Unix()), n.Name)
		}
	}
}
