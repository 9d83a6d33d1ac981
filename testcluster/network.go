package testcluster

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/app"
)

// Namespace is a named network namespace. The zero value is the namespace of the current process.
type Namespace struct {
	name string
}

// command returns the command line that runs argv in the namespace.
func (s Namespace) command(argv []string) []string {
	if s.name == "" {
		return argv
	}
	return append([]string{"ip", "netns", "exec", s.name}, argv...)
}

// Launcher returns a launcher that starts applications in the namespace.
func (s Namespace) Launcher(l app.Launcher) app.Launcher {
	argv := s.command(append([]string{l.Path}, l.Args...))
	return app.Launcher{Path: argv[0], Args: argv[1:], Env: l.Env}
}

// dial connects to an IP address from inside the namespace. Any goroutine can use the connection.
func (s Namespace) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	var d net.Dialer
	if s.name == "" {
		return d.DialContext(ctx, network, address)
	}
	err = s.inside(func() error {
		conn, err = d.DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Listen listens on an address in the namespace. Any goroutine can use the listener.
func (s Namespace) Listen(network, address string) (l net.Listener, err error) {
	if s.name == "" {
		return net.Listen(network, address)
	}
	err = s.inside(func() error {
		l, err = net.Listen(network, address)
		return err
	})
	return l, err
}

// inside runs f on a thread that has entered the namespace. Goroutines that f starts are not in the
// namespace.
func (s Namespace) inside(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
		if err != nil {
			done <- fmt.Errorf("open own namespace: %w", err)
			return
		}
		defer home.Close()
		target, err := os.Open("/var/run/netns/" + s.name)
		if err == nil {
			err = unix.Setns(int(target.Fd()), unix.CLONE_NEWNET)
			target.Close()
		}
		if err != nil {
			done <- fmt.Errorf("enter namespace %s: %w", s.name, err)
			return
		}
		err = f()
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			// Unlock the thread only if it is back in its own namespace. Go discards a thread that is still
			// locked when its goroutine exits.
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// Network is an isolated virtual network. It has one namespace per host, and a hub namespace with a bridge
// that connects them. It is not reachable from outside, and requires root.
//
//	host 1                  hub                host 2
//	eth0 10.77.0.1 ── p1 ┐  br0  ┌ p2 ── eth0 10.77.0.2
type Network struct {
	prefix string
	hosts  int
	spaces []string // namespaces for Close to remove
	relay  *relay   // relay delays the packets between hosts. It is nil unless Slow is in effect.
}

// NetworkMissing returns the reason why a Network cannot be created on this machine, or "" if it can.
func NetworkMissing() string {
	if os.Geteuid() != 0 {
		return "network namespaces need root"
	}
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "network namespaces need " + tool + " (packages iproute2 and nftables)"
		}
	}
	name := "lsn" + randomHex(3) + "probe"
	if err := runTool("ip", "netns", "add", name); err != nil {
		return err.Error()
	}
	if err := runTool("ip", "netns", "del", name); err != nil {
		return err.Error()
	}
	return ""
}

// NewNetwork creates a network with the given number of hosts, numbered from 1.
func NewNetwork(hosts int) (*Network, error) {
	n := &Network{prefix: "lsn" + randomHex(3), hosts: hosts}
	if err := n.build(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n *Network) build() error {
	hub, err := n.add("hub")
	if err != nil {
		return err
	}
	steps := [][]string{
		{"ip", "-n", hub, "link", "add", "br0", "type", "bridge"},
		{"ip", "-n", hub, "addr", "add", HubAddress + "/24", "dev", "br0"},
		{"ip", "-n", hub, "link", "set", "lo", "up"},
		{"ip", "-n", hub, "link", "set", "br0", "up"},
	}
	for i := 1; i <= n.hosts; i++ {
		host, err := n.add(fmt.Sprint(i))
		if err != nil {
			return err
		}
		port := fmt.Sprintf("p%d", i)
		steps = append(steps, [][]string{
			{"ip", "-n", hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", host},
			{"ip", "-n", hub, "link", "set", port, "master", "br0", "up"},
			{"ip", "-n", host, "addr", "add", n.Address(i) + "/24", "dev", "eth0"},
			{"ip", "-n", host, "link", "set", "lo", "up"},
			{"ip", "-n", host, "link", "set", "eth0", "up"},
			{"ip", "netns", "exec", host, "nft",
				"add table inet cut; add chain inet cut in { type filter hook input priority 0; }"},
		}...)
	}
	for _, argv := range steps {
		if err := runTool(argv...); err != nil {
			return err
		}
	}
	return nil
}

func (n *Network) add(suffix string) (string, error) {
	name := n.prefix + "-" + suffix
	if err := runTool("ip", "netns", "add", name); err != nil {
		return "", err
	}
	n.spaces = append(n.spaces, name)
	return name, nil
}

// HubAddress is the IP address of the hub, the namespace that connects all hosts. Services that all hosts
// share can listen on it.
const HubAddress = "10.77.0.254"

// Hub returns the namespace of the hub, to which all hosts are connected.
func (n *Network) Hub() Namespace { return Namespace{n.prefix + "-hub"} }

// Space returns the namespace of a host.
func (n *Network) Space(host int) Namespace {
	return Namespace{fmt.Sprintf("%s-%d", n.prefix, host)}
}

// Address returns the IP address of a host.
func (n *Network) Address(host int) string { return fmt.Sprintf("10.77.0.%d", host) }

// Drop discards all packets from one host to another, until [Network.Heal] is called. The opposite direction
// is not affected.
func (n *Network) Drop(from, to int) error {
	return runTool("ip", "netns", "exec", n.Space(to).name, "nft", "add rule inet cut in ip saddr "+n.Address(from)+" drop")
}

// Lose randomly discards the given percentage (1 to 100) of the packets from one host to another, until
// [Network.Heal] is called. The opposite direction is not affected.
func (n *Network) Lose(from, to, percent int) error {
	return runTool("ip", "netns", "exec", n.Space(to).name, "nft",
		fmt.Sprintf("add rule inet cut in ip saddr %s numgen random mod 100 <= %d drop", n.Address(from), percent-1))
}

// Cut partitions a host from all other hosts, in both directions, by silently dropping packets. The host
// can still reach [HubAddress].
func (n *Network) Cut(host int) error {
	var errs []error
	for other := 1; other <= n.hosts; other++ {
		if other != host {
			errs = append(errs, n.Drop(host, other), n.Drop(other, host))
		}
	}
	return errors.Join(errs...)
}

// Unplug takes a host's link down. Unlike with [Network.Cut], the host's kernel sees that the link is down.
func (n *Network) Unplug(host int) error {
	return runTool("ip", "-n", n.prefix+"-hub", "link", "set", fmt.Sprintf("p%d", host), "down")
}

// Plug brings a host's link back up.
func (n *Network) Plug(host int) error {
	return runTool("ip", "-n", n.prefix+"-hub", "link", "set", fmt.Sprintf("p%d", host), "up")
}

// Heal undoes Drop, Lose and Cut.
func (n *Network) Heal() error {
	var errs []error
	for host := 1; host <= n.hosts; host++ {
		errs = append(errs, runTool("ip", "netns", "exec", n.Space(host).name, "nft", "flush chain inet cut in"))
	}
	return errors.Join(errs...)
}

// Close removes the network. It does not stop the processes that run in it.
func (n *Network) Close() error {
	errs := []error{n.Quicken()}
	for _, name := range n.spaces {
		errs = append(errs, runTool("ip", "netns", "del", name))
	}
	n.spaces = nil
	return errors.Join(errs...)
}

func runTool(argv ...string) error {
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("run %s: %w: %s", strings.Join(argv, " "), err, out)
	}
	return nil
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return hex.EncodeToString(b)
}
