package advertise

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/discover"
)

// Resolve looks up hostport; a nil resolver is the system's. If the name has several addresses, it prefers the previous
// result, and then IPv4, which most clusters use. If only the lookup fails, the result still has the port.
func Resolve(ctx context.Context, resolver discover.Resolver, hostport string, previous netip.AddrPort) (netip.AddrPort, error) {
	if at, err := netip.ParseAddrPort(hostport); err == nil {
		return netip.AddrPortFrom(at.Addr().Unmap(), at.Port()), nil
	}
	host, portText, err := net.SplitHostPort(hostport)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("port of %q: %w", hostport, err)
	}
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := resolver.LookupHost(ctx, host)
	if slices.Contains(found, previous.Addr().String()) {
		return netip.AddrPortFrom(previous.Addr(), uint16(port)), nil
	}
	var best netip.Addr
	for _, text := range found {
		if ip, _ := netip.ParseAddr(text); !best.IsValid() || ip.Is4() && !best.Is4() {
			best = ip
		}
	}
	return netip.AddrPortFrom(best, uint16(port)), err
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
			lookup = aligned.After(earlyLookup)
		default:
			lookup = aligned.After(lateLookup)
		}
		select {
		case <-lookup:
		case <-moved:
		case <-ctx.Done():
		}
	}
}
