package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// host is a network namespace with one address.
type host struct {
	t    *testing.T
	name string
	ip   string
}

func run(t *testing.T, command string) {
	t.Helper()
	words := strings.Fields(command)
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
}

// twoHosts returns two hosts connected by a veth pair.
func twoHosts(t *testing.T) (a, b host) {
	testenv.Extended(t, "creates network namespaces")
	testenv.Tool(t, "ip")
	if out, err := exec.Command("unshare", "--net", "--mount", "true").CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Root, "create a network namespace: %v: %s", err, out)
	}
	a = host{t, fmt.Sprintf("lsrpc%d-a", os.Getpid()), "10.231.0.1"}
	b = host{t, fmt.Sprintf("lsrpc%d-b", os.Getpid()), "10.231.0.2"}
	for _, h := range []host{a, b} {
		run(t, "ip netns add "+h.name)
		t.Cleanup(func() { run(t, "ip netns del "+h.name) })
	}
	run(t, "ip -n "+a.name+" link add eth0 type veth peer name eth0 netns "+b.name)
	for _, h := range []host{a, b} {
		h.connect()
		run(t, "ip -n "+h.name+" link set eth0 up")
	}
	return a, b
}

// connect assigns the host's address.
func (h host) connect() { run(h.t, "ip -n "+h.name+" addr add "+h.ip+"/24 dev eth0") }

// cut removes the host's address, so that packets to and from it are lost without the peer being notified.
func (h host) cut() { run(h.t, "ip -n "+h.name+" addr del "+h.ip+"/24 dev eth0") }

// do runs f in the host's network namespace, so that sockets opened by f belong to the host.
func (h host) do(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	here, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer here.Close()
	there, err := os.Open("/var/run/netns/" + h.name)
	if err != nil {
		return err
	}
	defer there.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	return errors.Join(f(), unix.Setns(int(here.Fd()), unix.CLONE_NEWNET))
}

func (h host) listen(token secure.Token, id string) *mux.Mux {
	h.t.Helper()
	credentials, err := secure.NewCredentials(token, id)
	if err != nil {
		h.t.Fatal(err)
	}
	var m *mux.Mux
	err = h.do(func() (err error) {
		m, err = mux.Listen(context.Background(), mux.Config{Listen: h.ip + ":0", Credentials: credentials})
		return err
	})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = m.Close() })
	return m
}

// TestCutNetworkHeals checks that calls fail during a partition and succeed after it heals. The client must
// keep redialing instead of relying on TCP retransmission, whose delay grows exponentially.
func TestCutNetworkHeals(t *testing.T) {
	t.Parallel()
	a, b := twoHosts(t)
	token := secure.NewToken()
	caller, callee := a.listen(token, "a"), b.listen(token, "b")
	server := rpc.NewServer(slog.New(slog.DiscardHandler))
	server.Handle("greet", handleGreet)
	server.ServeMux(t.Context(), callee)
	muxed := rpc.MuxDialer(caller)
	var attempts atomic.Int64
	client := rpc.NewClient(func(ctx context.Context, address string) (conn net.Conn, err error) {
		attempts.Add(1)
		err = a.do(func() (err error) {
			conn, err = muxed(ctx, address)
			return err
		})
		return conn, err
	})
	defer client.Close()
	// call repeats an RPC until the given predicate accepts its result.
	call := func(what string, until func(error) bool) {
		t.Helper()
		for begin := time.Now(); ; {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			err := client.Call(ctx, mux.At("b", callee.Addr().String()), "greet", greeting{"hello"}, nil)
			cancel()
			if until(err) {
				return
			}
			if time.Since(begin) > 60*time.Second {
				t.Fatalf("%s: %v, %d attempts to connect", what, err, attempts.Load())
			}
		}
	}
	works := func(err error) bool { return err == nil }
	call("the cable is new", works)
	b.cut()
	before := attempts.Load()
	call("the network is cut", func(err error) bool {
		if err == nil {
			t.Fatal("called through a cut network")
		}
		return attempts.Load() >= before+2
	})
	b.connect()
	call("the network heals", works)
}
