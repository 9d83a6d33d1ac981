package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
)

// reverseLookupTimeout limits the search for a loopback address's names, which are normally in /etc/hosts.
const reverseLookupTimeout = time.Second

// requireOwnHost returns a handler that protects h from DNS rebinding. A web page whose name has come to resolve to a
// loopback address can read that address's responses, but its requests carry the page's name. So on loopback without TLS, a
// request needs a valid token unless it names this host. The status is 401, at which the status page prompts for a token.
func (s *Server) requireOwnHost(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		plainLoopback := r.TLS == nil && local != nil && local.IP.IsLoopback()
		if !plainLoopback || s.hasToken(r) || s.names.accept(r.Context(), hostName(r.Host), local.IP) {
			h.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
		writeError(w, http.StatusUnauthorized, fmt.Sprintf("%s: the Host header %q does not name this host; "+
			"use localhost or an IP address, or send the header Authorization: Bearer TOKEN with a valid token", r.URL.Path, r.Host))
	})
}

// hasToken reports whether a request has a valid read, admin or cluster token.
func (s *Server) hasToken(r *http.Request) bool {
	sum, given := bearer(r)
	return given && (s.authorized(needAdmin, sum, given) || sum.in(s.cfg.Access.current().read))
}

// hostNames holds this host's names, in the form that [hostName] returns.
type hostNames struct {
	known      []string
	lookupAddr func(ctx context.Context, addr string) ([]string, error)
}

// newHostNames returns the system's names, and those of the given addresses.
func newHostNames(addresses []string) hostNames {
	system, _ := os.Hostname() // without it, the other names still work
	// The C library would return only the first of an address's names.
	resolver := &net.Resolver{PreferGo: true}
	n := hostNames{lookupAddr: resolver.LookupAddr}
	short, _, _ := strings.Cut(hostName(system), ".")
	for _, address := range append([]string{"localhost", system, short}, addresses...) {
		n.known = append(n.known, hostName(address))
	}
	return n
}

// accept reports whether a web page elsewhere cannot have sent name to the loopback address local.
func (n hostNames) accept(ctx context.Context, name string, local net.IP) bool {
	// A browser always sends a name, but some health checks do not.
	if _, err := netip.ParseAddr(name); err == nil || name == "" || slices.Contains(n.known, name) {
		return true
	}
	// /etc/hosts gives a loopback address further names, such as localhost.localdomain or the host's full name. Anyone's
	// domain can lead to that address, but only this host's resolver names it.
	ctx, cancel := context.WithTimeout(ctx, reverseLookupTimeout)
	defer cancel()
	names, _ := n.lookupAddr(ctx, local.String()) // a failure proves no name
	return slices.ContainsFunc(names, func(own string) bool { return hostName(own) == name })
}

// hostName returns the host of an address in lower case, without a port, brackets or a final dot.
func hostName(address string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: address}).Hostname()), ".")
}
