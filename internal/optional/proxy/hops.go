package proxy

import (
	"net/http"
	"slices"
	"strings"
)

// maxPasses is how often a request may pass through one proxy. The second pass is no loop yet: while it renders a page,
// an application may call its own API with the visitor's headers.
const maxPasses = 2

// isLoop reports whether a request has already passed through this proxy maxPasses times.
func (p *Proxy) isLoop(r *http.Request) bool {
	passes := 0
	for _, id := range headerList(r.Header, headerVia) {
		if id == p.viaID() {
			passes++
		}
	}
	return passes >= maxPasses
}

// withoutH2C returns r without an offer to upgrade to HTTP/2. If the application accepted it, the client's later
// requests would bypass the routing. The client continues with HTTP/1.1.
func withoutH2C(r *http.Request) *http.Request {
	isH2C := func(protocol string) bool { return strings.EqualFold(protocol, "h2c") }
	offers := headerList(r.Header, "Upgrade")
	if !slices.ContainsFunc(offers, isH2C) {
		return r
	}
	r = r.WithContext(r.Context()) // Clone would detach the trailers
	r.Header = r.Header.Clone()
	r.Header.Del("Http2-Settings")
	r.Header.Del("Upgrade")
	if offers = slices.DeleteFunc(offers, isH2C); len(offers) > 0 {
		r.Header.Set("Upgrade", strings.Join(offers, ", "))
	}
	return r
}

// headerList returns the comma-separated elements of all header lines with the given canonical name.
func headerList(h http.Header, name string) (elements []string) {
	for _, line := range h[name] {
		for element := range strings.SplitSeq(line, ",") {
			if element = strings.TrimSpace(element); element != "" {
				elements = append(elements, element)
			}
		}
	}
	return elements
}
