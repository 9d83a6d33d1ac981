package proxy

import (
	"net/http"
	"time"
)

// sampler is implemented by a [Cluster] whose health check addresses the application as its clients do.
type sampler interface {
	// Sample receives a request to which the application of the given proxy has responded with a 2xx status. It
	// must not block or retain the request.
	Sample(proxy int, r *http.Request)
}

// sample passes at most one successful request per second to the [sampler], and one more for the path "/".
func (p *Proxy) sample(resp *http.Response, arrived time.Time) {
	last := &p.sampled[0]
	if resp.Request.URL.Path == "/" {
		last = &p.sampled[1]
	}
	if resp.StatusCode/100 != 2 || last.Load() >= arrived.Unix() {
		return
	}
	last.Store(arrived.Unix())
	if s, ok := p.cfg.Cluster.(sampler); ok {
		s.Sample(p.cfg.Number, resp.Request)
	}
}
