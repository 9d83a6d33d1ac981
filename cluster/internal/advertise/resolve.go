package advertise

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// Resolve looks up hostport; a nil resolver is the system's. If the name has several addresses, it prefers the previous
// result, and then IPv4, which most clusters use. If only the lookup fails, the result still has the port.
func Resolve(ctx context.Context, resolver discover.Resolver, hostport string, previous netip.AddrPort) (netip.AddrPort, error) {
	if at, err := netip.ParseAddrPort(hostport); err == nil {
		return netip.AddrPortFrom(at.Addr().Unmap(), at.Port()), nil
	}
	found, err := lookUp(ctx, resolver, hostport)
	if i := slices.IndexFunc(found, func(at netip.AddrPort) bool { return at.Addr() == previous.Addr() }); i >= 0 {
		return found[i], nil
	}
	if len(found) > 0 {
		return found[0], nil
	}
	_, port, _ := splitHostPort(hostport) // lookUp has returned the same error
	return netip.AddrPortFrom(netip.Addr{}, port), err
}

// lookUp returns the addresses of "name:port", IPv4 first.
func lookUp(ctx context.Context, resolver discover.Resolver, hostport string) (all []netip.AddrPort, _ error) {
	host, port, err := splitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := resolver.LookupHost(ctx, host)
	for _, text := range found {
		if ip, err := netip.ParseAddr(text); err == nil {
			all = append(all, netip.AddrPortFrom(ip, port))
		}
	}
	slices.SortStableFunc(all, func(a, b netip.AddrPort) int { return a.Addr().BitLen() - b.Addr().BitLen() })
	return all, err
}

// splitHostPort splits "host:port" with a numeric port.
func splitHostPort(hostport string) (string, uint16, error) {
	host, text, err := net.SplitHostPort(hostport)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port of %q: %w", hostport, err)
	}
	return host, uint16(port), nil
}

// isName reports whether the host in "host:port" is a name.
func isName(hostport string) bool {
	_, err := netip.ParseAddrPort(hostport)
	return err != nil
}

// After a node is replaced, DNS caches return its predecessor's address for a while. The node therefore looks up its
// name every earlyLookup during earlyPeriod, and every lateLookup afterwards.
const (
	earlyPeriod = time.Minute
	earlyLookup = time.Second
	lateLookup  = 30 * time.Second
)

// Follow passes the current address and its IP address to publish, at the start and whenever either changes, until ctx
// is done. A failed lookup changes nothing.
func (a *Address) Follow(ctx context.Context, publish func(address string, ip netip.AddrPort)) {
	var (
		began     = time.Now()
		published string
		ip        netip.AddrPort
	)
	for ctx.Err() == nil {
		moved, address := a.moved.Next(), a.Current()
		now, _ := Resolve(ctx, a.config.Resolver, address, ip) // a failure leaves now invalid
		if now.IsValid() && (now != ip || address != published) {
			published, ip = address, now
			publish(address, ip)
		}
		var lookup <-chan time.Time
		switch {
		case now.String() == address: // not a name
		case time.Since(began) < earlyPeriod:
			lookup = coalesce.After(earlyLookup)
		default:
			lookup = coalesce.After(lateLookup)
		}
		select {
		case <-lookup:
		case <-moved:
		case <-ctx.Done():
		}
	}
}
