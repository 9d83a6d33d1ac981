package proxy

import (
	"net/http"
	"time"
)

// sample passes at most one successful request per second to the supervisor, and one more for the path "/".
// Forwarded requests count too, so that a standby knows the site's name before its application first starts.
func (p *Proxy) sample(resp *http.Response, sent time.Time) {
	last := &p.sampled[0]
	if resp.Request.URL.Path == "/" {
		last = &p.sampled[1]
	}
	if resp.StatusCode/100 != 2 || last.Load() >= sent.Unix() {
		return
	}
	last.Store(sent.Unix())
	p.cfg.Supervisor.Sample(p.cfg.Number, resp.Request)
}
