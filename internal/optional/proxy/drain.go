package proxy

import (
	"context"
	"errors"
)

var (
	// errDrained means that a request was not passed to the local application because of [Proxy.Drain].
	errDrained = errors.New("the application is being drained")
	// errRestarting means that the application is expected to serve soon; see [lifecycle.Phase.Awaited].
	errRestarting = errors.New("the application is being restarted")
)

// Drain stops passing requests to the local application, and blocks until those in flight have finished or
// ctx is done. It closes WebSockets and event streams, which would keep the application from exiting; their clients
// reconnect. An event stream that responds to a write usually ends by itself, so it is closed only at ctx's deadline.
// So is a stream of JSON lines on an always-primary path, which may be an export.
//
// Until resume is called, reads go to another node's application. Other requests for the local application are held.
// Calling resume more than once has no further effect.
func (p *Proxy) Drain(ctx context.Context) (resume func()) {
	resume = p.requests.close()
	p.drainBegun.Notify()
	if p.requests.wait(ctx); errors.Is(ctx.Err(), context.DeadlineExceeded) {
		p.drainExpired.Notify()
	}
	// Close idle connections, because they lead to the application process that is about to stop.
	p.appTransport.CloseIdleConnections()
	return resume
}
