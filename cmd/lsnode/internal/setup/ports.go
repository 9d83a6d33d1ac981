//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/proxy"
)

// checkPorts returns an error if another process is using a port that the node needs. If lsnode is already
// running, it holds its own ports, so checkPorts tests only the proxy addresses that the running proxies do not cover.
func (v view) checkPorts(cfg node.Config) error {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return err
	}
	var own listeners
	flagOf := map[string]string{}
	if systemd.Active() {
		own = proxyListeners(v.installed.settings.get("proxy"))
	} else {
		flagOf[cfg.Listen], flagOf[cfg.HTTP] = "--listen", "--http"
	}
	for _, route := range cfg.Proxies {
		flagOf[route.Listen] = "--port PORT=APP"
	}
	for address, flag := range flagOf {
		err := own.checkAvailable(address)
		if errors.Is(err, syscall.EADDRINUSE) {
			return fmt.Errorf("%s is in use by another process (see \"ss -ltnp\"); disable it or choose another port with %s",
				address, flag)
		}
		if err != nil {
			return err
		}
	}
	var running []string
	if systemd.Active() {
		running = v.installed.settings.get("proxy")
	}
	return checkSecondPort(cfg.Proxies, running)
}

// checkSecondPort returns an error if another process has the application's second port, which would fail every deploy. running
// holds the running node's values of --proxy, whose application may have that port itself.
func checkSecondPort(routes []proxy.Route, running []string) error {
	if len(routes) == 0 || routes[0].Alternate == "" {
		return nil
	}
	second := routes[0].Alternate
	for _, text := range running {
		if own, err := proxy.ParseRoute(text); err == nil && (own.Target == second || own.Alternate == second) {
			return nil
		}
	}
	if errors.Is(listeners(nil).checkAvailable(second), syscall.EADDRINUSE) {
		return fmt.Errorf("%s is in use by another process (see \"ss -ltnp\"); choose two other ports for the application", second)
	}
	return nil
}

// listeners holds the addresses on which the running node listens, and which its restart frees.
type listeners []*net.TCPAddr

// proxyListeners returns the addresses of the given values of --proxy.
func proxyListeners(routes []string) (all listeners) {
	for _, route := range routes {
		listen, _, _ := strings.Cut(route, "=")
		if address, err := net.ResolveTCPAddr("tcp", listen); err == nil { // otherwise the node does not listen there
			all = append(all, address)
		}
	}
	return all
}

// checkAvailable returns an error if the node could not listen on an address after its restart.
func (l listeners) checkAvailable(address string) error {
	wanted, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(l, func(own *net.TCPAddr) bool { return own.String() == wanted.String() }) {
		return nil
	}
	err = tryListen(wanted)
	switch {
	case !errors.Is(err, syscall.EADDRINUSE):
		return err
	case l.covers(wanted):
		return nil
	case !isWildcard(wanted) || !slices.ContainsFunc(l, func(own *net.TCPAddr) bool { return own.Port == wanted.Port }):
		return err
	}
	// The node is to listen on more addresses of its port. Another process may have one of those.
	local, err := net.InterfaceAddrs()
	for _, one := range local {
		if network, ok := one.(*net.IPNet); ok {
			other := &net.TCPAddr{IP: network.IP, Port: wanted.Port}
			if err := tryListen(other); errors.Is(err, syscall.EADDRINUSE) && !l.covers(other) {
				return err
			}
		}
	}
	return err
}

// covers reports whether one of the listeners receives all connections to an address.
func (l listeners) covers(address *net.TCPAddr) bool {
	return slices.ContainsFunc(l, func(own *net.TCPAddr) bool {
		includesIP := isWildcard(own) || own.IP.Equal(address.IP)
		return own.Port == address.Port && includesIP
	})
}

func isWildcard(address *net.TCPAddr) bool { return address.IP == nil || address.IP.IsUnspecified() }

func tryListen(address *net.TCPAddr) error {
	listener, err := net.ListenTCP("tcp", address)
	if err != nil {
		return err
	}
	return listener.Close()
}
