package mux_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
)

// Dial falls back to a node's cached addresses if the requested address is dead or belongs to another node. The
// cached addresses include the source IP of that node's last incoming connection.
func TestFoundWhereItWas(t *testing.T) {
	token := secure.NewToken()
	nodes := map[string]*mux.Mux{}
	for _, id := range []string{"a", "b", "c"} {
		nodes[id] = listen(t, token, id, nil)
		serveEcho(nodes[id])
	}
	a, b, c := nodes["a"], nodes["b"].Addr().String(), nodes["c"].Addr().String()
	const nowhere = "127.0.0.1:1"
	if _, err := a.Dial(t.Context(), "b@"+nowhere, echo); err == nil {
		t.Fatal("b answers where nobody is")
	}
	if _, err := a.Dial(t.Context(), "b@"+c, echo); !errors.Is(err, mux.ErrWrongNode) {
		t.Errorf("b at c's address: %v", err)
	}
	for _, address := range []string{"c@" + b, "b@" + c, "c@" + nowhere, "b@" + nowhere} {
		if got, want := greet(t, a, address), "hello a, says "+address[:1]; got != want {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
	}
	// Node a has connected to b, so b knows a's source IP. When dialing a at 127.0.0.2 fails, b tries that
	// source IP with the same port.
	if got := greet(t, nodes["b"], mux.At("a", net.JoinHostPort("127.0.0.2", strconv.Itoa(a.Addr().Port)))); got != "hello b, says a" {
		t.Errorf("a at another address of its host: %q", got)
	}
}

// A restarted node finds a peer through the cache file when the given address does not work. A truncated
// cache file does not prevent the node from starting.
func TestFoundAfterRestart(t *testing.T) {
	token, path := secure.NewToken(), filepath.Join(t.TempDir(), "places.json")
	b := listen(t, token, "b", nil)
	serveEcho(b)
	remembering := func(c *mux.Config) { c.AddressCache = path }
	const nowhere = "b@127.0.0.1:1"
	a := listen(t, token, "a", remembering)
	greet(t, a, mux.At("b", b.Addr().String()))
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	again := listen(t, token, "a", remembering)
	if got := greet(t, again, nowhere); got != "hello a, says b" {
		t.Errorf("b where it was: %q", got)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, 10); err != nil {
		t.Fatal(err)
	}
	if _, err := listen(t, token, "a", remembering).Dial(t.Context(), nowhere, echo); err == nil {
		t.Error("b answers where nobody is")
	}
}

func TestOnlyOutsideNodeHasDetours(t *testing.T) {
	token := secure.NewToken()
	b := listen(t, token, "b", nil)
	serveEcho(b)
	// The advertised address leads to another node, as a private address can from another network.
	advertised, working := listen(t, token, "c", nil).Addr().String(), b.Addr().String()
	for outside, want := range map[bool][]string{false: nil, true: {working}} {
		a := listen(t, token, "a", func(c *mux.Config) { c.Outside = func() bool { return outside } })
		name := net.JoinHostPort("localhost", strconv.Itoa(b.Addr().Port))
		greet(t, a, mux.At("b", name))
		greet(t, a, mux.At("b", advertised))
		if got := a.Detours("b", advertised); !slices.Equal(got, want) {
			t.Errorf("outside %v: got %q, want %q", outside, got, want)
		}
		if got := a.Detours("b", name); got != nil {
			t.Errorf("a working name has the detours %q", got)
		}
	}
}
