package proxy

import "context"

// release is the process of the local application at one address. A deploy with two ports replaces it; see [Proxy.Switch].
type release struct {
	target   string   // HOST:PORT
	requests inFlight // those of Proxy.requests that this release has received
	// retiring and retired are closed when the wait for the release's last requests begins and ends. They close its streams.
	retiring, retired chan struct{}
}

func newRelease(target string) *release {
	return &release{target: target, retiring: make(chan struct{}), retired: make(chan struct{})}
}

// enterRelease returns the serving release, and counts a request for it.
func (p *Proxy) enterRelease() *release {
	for {
		if r := p.serving.Load(); r.requests.tryEnter() { // only a replaced release refuses
			return r
		}
	}
}

// Switch sends all later requests to another address, without delaying any. It does not block.
//
// The caller must call retire once, before it stops the previous release. That function treats the release's requests and
// streams as [Proxy.Drain] does.
func (p *Proxy) Switch(target string) (retire func(context.Context)) {
	previous := p.serving.Swap(newRelease(target))
	previous.requests.close()
	return func(ctx context.Context) {
		close(previous.retiring)
		previous.requests.wait(ctx)
		close(previous.retired)
		p.appTransport.CloseIdleConnections()
	}
}

// server identifies the process that the attempt's connection must lead to, given the host in its URL.
func (a *attempt) server(host string) string {
	if a.release != nil {
		return a.release.target
	}
	return host
}
