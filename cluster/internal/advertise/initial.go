package advertise

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// lookupTimeout limits the DNS lookup of this host's name.
const lookupTimeout = 2 * time.Second

// initial returns the address to advertise before any peer is asked. If an address is configured, it returns
// that address, with the bound port in place of port 0. Otherwise it returns the address that the listener is
// bound to.
//
// If the listener is bound to all interfaces (0.0.0.0), the host name replaces the IP address. If the name does
// not resolve, or resolves to a loopback address as on a default Debian, the host's IP address is used instead.
func initial(ctx context.Context, given string, bound *net.TCPAddr, ip netip.Addr) (string, error) {
	port := strconv.Itoa(bound.Port)
	if given != "" {
		host, at, err := net.SplitHostPort(given)
		if err != nil {
			return "", fmt.Errorf("advertised address: %w", err)
		}
		if at != "0" {
			port = at
		}
		return net.JoinHostPort(host, port), nil
	}
	if !bound.IP.IsUnspecified() {
		return net.JoinHostPort(bound.IP.String(), port), nil
	}
	host, err := os.Hostname()
	if err == nil && resolvesToNonLoopback(ctx, host) {
		return net.JoinHostPort(host, port), nil
	}
	return net.JoinHostPort(ip.String(), port), nil
}

// resolvesToNonLoopback reports whether the first address that name resolves to is not a loopback address.
func resolvesToNonLoopback(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	return err == nil && len(found) > 0 && !found[0].Unmap().IsLoopback()
}

// hostIP returns the source address of this host's outgoing connections. Without a route it returns an
// interface's permanent global unicast address, preferring IPv4, or else 127.0.0.1.
func hostIP() (netip.Addr, error) {
	if vtime.Active() { // a simulated host has none of the real interfaces
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	}
	// Dialing UDP sends no packet. The kernel only chooses a route and a source address.
	if conn, err := net.Dial("udp", "192.0.2.1:9"); err == nil {
		at := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		if err := conn.Close(); err != nil {
			return at, err
		}
		return at, nil
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Addr{}, err
	}
	best := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	for _, a := range all {
		prefix, err := netip.ParsePrefix(a.String())
		if err != nil || !prefix.Addr().IsGlobalUnicast() {
			continue
		}
		if at := prefix.Addr(); best.IsLoopback() || at.Is4() && !best.Is4() {
			best = at
		}
	}
	at, err := netip.ParseAddrPort(readInterfaces().permanent(netip.AddrPortFrom(best, 0).String()))
	return at.Addr(), err
}
