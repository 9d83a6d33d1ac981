package proxy

// This file decides how long a stopping proxy waits for its requests.

import (
	"net/http"
	"time"
)

// forwardedWriteTime is the least time for which a stopping proxy waits for forwarded writes. A short Rules.Hold is meant to
// fail requests that no application has received, whereas the primary stores a forwarded write even if its client is cut off.
const forwardedWriteTime = 10 * time.Second

// delaysStop reports whether a stopping proxy waits for r after forwarding it. A read that Rules.ReplicaPaths merely omits does not
// count, because it may be a long poll, and the ports stay closed during the wait.
func (p *Proxy) delaysStop(r *http.Request) bool {
	return !safe(r.Method) || matchesAny(p.cfg.Rules.AlwaysPrimary, r.URL.Path)
}

// StopBy limits how long [Proxy.Run] waits for requests after its context is done. They still get shutdownTimeout.
func (p *Proxy) StopBy(deadline time.Time) { p.stopBy.Store(&deadline) }

// hasTimeFor reports whether the deadline of [Proxy.StopBy], if there is one, is at least d away.
func (p *Proxy) hasTimeFor(d time.Duration) bool {
	deadline := p.stopBy.Load()
	return deadline == nil || time.Until(*deadline) >= d
}

// keepsWaiting reports whether a port that was closed the given time ago grants its requests another shutdownTimeout.
func (p *Proxy) keepsWaiting(since time.Duration) bool {
	forHeld := p.held.Load() > 0 && since < p.cfg.Rules.Hold
	forWrites := p.forwardedWrites.Load() > 0 && since < max(p.cfg.Rules.Hold, forwardedWriteTime)
	return (forHeld || forWrites) && p.hasTimeFor(shutdownTimeout)
}

// closesSoon reports whether the deadline of [Proxy.StopBy] may close a held request's connection before its next retry.
func (p *Proxy) closesSoon() bool { return !p.hasTimeFor(shutdownTimeout + 2*maxHeldWait) }
