package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// errDrained means that a request was not passed to the local application because of [Proxy.Drain].
var errDrained = errors.New("the application is being restarted")

// Drain stops passing requests to the local application, and blocks until those in flight have finished or
// ctx is done. It does not wait for WebSockets and event streams, which have no natural end.
//
// Until resume is called, reads go to the primary if that is another node, and otherwise to a follower whose
// application is running. Other requests for the local application are held for up to Rules.Hold.
// Calling resume more than once has no further effect.
func (p *Proxy) Drain(ctx context.Context) (resume func()) {
	resume = p.requests.close()
	p.requests.wait(ctx)
	// Close idle connections, because they lead to the application process that is about to stop. A write
	// request, such as a POST, would fail on such a connection and could not be retried.
	p.appTransport.CloseIdleConnections()
	return resume
}

// While the primary's application restarts, the primary refuses requests that followers forward, and the
// followers retry them. A follower cannot retry a request whose body is too large to buffer. holdLargeBody
// makes such a request wait on the primary instead.
//
// The wait is limited, and ends if the primary changes.
func (p *Proxy) holdLargeBody(r *http.Request) {
	if !p.requests.isClosed() || r.ContentLength >= 0 && r.ContentLength <= maxReplay {
		return
	}
	defer p.held.Add(-1)
	if p.held.Add(1) > int64(p.cfg.MaxHeld) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), p.cfg.Rules.Hold)
	defer cancel()
	self, _ := p.cfg.Cluster.Self()
	for p.requests.isClosed() && p.cfg.Cluster.View().Primary == self {
		select {
		case <-time.After(maxRetryInterval):
		case <-ctx.Done():
			return
		}
	}
}
