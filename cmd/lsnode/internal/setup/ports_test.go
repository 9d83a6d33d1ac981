//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOwnProxyDoesNotOccupyItsNewAddress(t *testing.T) {
	for name, c := range map[string]struct {
		own, foreign, wanted string // IP addresses; "-" for none
		inUse                bool
	}{
		"unchanged":                {own: "127.0.0.1", foreign: "-", wanted: "127.0.0.1"},
		"narrowed":                 {own: "", foreign: "-", wanted: "127.0.0.1"},
		"another spelling":         {own: "", foreign: "-", wanted: "0.0.0.0"},
		"widened":                  {own: "127.0.0.1", foreign: "-", wanted: ""},
		"widened to a foreign one": {own: "127.0.0.2", foreign: "127.0.0.1", wanted: "", inUse: true},
		"moved to a foreign one":   {own: "127.0.0.2", foreign: "127.0.0.1", wanted: "127.0.0.1", inUse: true},
		"no proxy yet":             {own: "-", foreign: "127.0.0.1", wanted: "", inUse: true},
	} {
		t.Run(name, func(t *testing.T) {
			port := 0
			listen := func(ip string) (routes []string) {
				if ip == "-" {
					return nil
				}
				l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", ip, port))
				testenv.Must(t, err)
				t.Cleanup(func() { l.Close() })
				port = l.Addr().(*net.TCPAddr).Port
				return []string{fmt.Sprintf("%s:%d=127.0.0.1:3000", ip, port)}
			}
			listen(c.foreign)
			own := proxyListeners(listen(c.own))
			err := own.checkAvailable(fmt.Sprintf("%s:%d", c.wanted, port))
			if errors.Is(err, syscall.EADDRINUSE) != c.inUse || err != nil && !c.inUse {
				t.Errorf("checkAvailable() = %v, want in use = %t", err, c.inUse)
			}
		})
	}
}

func TestSecondPortMustBeFreeOrTheApplicationsOwn(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	two := fmt.Sprintf(":80=127.0.0.1:%d-%d", port-1, port)
	route, err := proxy.ParseRoute(two)
	testenv.Must(t, err)
	for running, refused := range map[string]bool{"": true, ":80=" + route.Target: true, ":80=" + route.Alternate: false, two: false} {
		if err := checkSecondPort([]proxy.Route{route}, []string{running}); (err != nil) != refused {
			t.Errorf("with the running proxy %q: %v", running, err)
		}
	}
}
