package app

import (
	"net/http"
	"sync"
	"time"
)

// badGatewayExpiry is how long responses with status 502 count as evidence. A site with few writes may have been
// repaired without another one.
const badGatewayExpiry = 5 * time.Minute

// gatewayRemedy is the advice for [Proxies.badGateways].
const gatewayRemedy = "start the application behind that web server, or run lsnode switchover; this causes no failover"

// badGateway observes a proxy's target on the primary. If the target is a web server such as nginx, it still accepts
// connections when its application is down, and responds with status 502. Only writes count, because the web server may
// serve reads from files or a cache. It is safe for concurrent use.
type badGateway struct {
	mu  sync.Mutex
	run badResponses // guarded by mu
}

// badResponses describes responses with status 502 in one epoch, with only client errors between them.
type badResponses struct {
	epoch       uint64
	count       int
	first, last time.Time
}

// isCurrent reports whether the responses are still evidence.
func (r badResponses) isCurrent(epoch uint64, now time.Time) bool {
	return r.epoch == epoch && now.Sub(r.last) < badGatewayExpiry
}

// isLong reports whether a restart of the application no longer explains the responses.
func (r badResponses) isLong() bool {
	return r.count >= maxFailedWrites && r.last.Sub(r.first) >= targetGrace
}

// record counts the response to a write in the given epoch, and reports whether failing has become true.
func (g *badGateway) record(epoch uint64, status int, now time.Time) (began bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case epoch < g.run.epoch: // a late response from an earlier term
		return false
	case status/100 == 4: // the web server may have rejected the request itself, as with a scanner's
		return false
	case status != http.StatusBadGateway:
		g.run = badResponses{epoch: epoch}
		return false
	case !g.run.isCurrent(epoch, now):
		g.run = badResponses{epoch: epoch, first: now}
	}
	before := g.run
	g.run.count++
	g.run.last = now
	return g.run.isLong() && !before.isLong()
}

// failing reports whether several writes over targetGrace have all got status 502 in the given epoch.
func (g *badGateway) failing(epoch uint64, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.run.isCurrent(epoch, now) && g.run.isLong()
}

// recordWrite counts the response of the given proxy's target to a write request.
func (p *Proxies) recordWrite(proxy int, epoch uint64, status int) {
	p.app.recordWrite(epoch, status)
	if status < http.StatusBadRequest { // a web server can send errors without its application
		p.app.noteResponse(proxy)
	}
	if p.gateways[proxy].record(epoch, status, time.Now()) {
		p.Shared.Logger.Error("every write request gets status 502 from the proxy's target; "+gatewayRemedy,
			"target", p.app.target(proxy))
	}
}

// badGateways returns the addresses of the targets that keep responding to writes with status 502 in this node's current
// term as primary.
func (p *Proxies) badGateways() (addresses []string) {
	for i := range p.gateways {
		if p.gateways[i].failing(p.app.epoch(), time.Now()) {
			addresses = append(addresses, p.app.target(i))
		}
	}
	return addresses
}
