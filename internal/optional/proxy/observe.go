package proxy

import (
	"net/http"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy/traffic"
)

// observeResponse counts an application's response that is about to be passed on.
func (t *delivery) observeResponse(resp *http.Response) {
	cfg, elapsed := &t.p.cfg, time.Since(t.arrived)
	result, now := traffic.OfStatus(resp.StatusCode), t.arrived.Add(elapsed) // cheaper than time.Now
	if resp.Request.URL.Host == applicationHost {
		cfg.Traffic.Local.Add(result, now)
	}
	if !t.fromPeer {
		cfg.Traffic.Clients.Add(result, now)
		cfg.Observe(resp.StatusCode, elapsed)
	}
}

// observeRefusal counts one of the proxy's own error pages. A malformed request, as from a scanner, is no failure of the site.
func (t *delivery) observeRefusal(status int) {
	if status >= http.StatusInternalServerError {
		t.p.cfg.Traffic.Clients.Add(traffic.Failed, time.Now())
	}
	t.p.cfg.Observe(status, time.Since(t.arrived))
}

// observe counts a request whose hold has just begun, so that the status shows it while it still waits.
func (h *hold) observe() {
	if h.lasts() {
		h.p.cfg.Traffic.Clients.Add(traffic.Held, time.Now())
	}
}
