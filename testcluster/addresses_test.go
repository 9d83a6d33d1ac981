package testcluster_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A networkLayout describes the networks of three hosts. In its texts, # stands for the number of a host.
type networkLayout struct {
	host      string // a script that sets up the host; $CONTAINER is the name of a further namespace
	container string // a script that sets up that namespace; if it is not empty, the node runs there
	address   string // the IP address at which the hosts should reach each other
}

const (
	publicNetwork = `ip addr add 10.88.0.#/24 dev eth0; ip route add default via 10.88.0.254;`
	closePublic   = `nft 'add rule inet cut in iifname eth0 ip daddr 10.88.0.# meta l4proto { tcp, udp } th dport 7400 drop';`
)

var (
	privateLayout = networkLayout{host: publicNetwork + closePublic, address: "10.77.0.#"}
	ipv6Layout    = networkLayout{host: publicNetwork + closePublic + `ip addr add fd77::#/64 dev eth0 nodad`, address: "fd77::#"}
	// The public port is open too, but the operator names an address of the tunnel.
	overlayLayout = networkLayout{address: "10.99.0.#", host: publicNetwork + `
		ip link add tunnel up type vxlan id 1 dstport 4789 local 10.88.0.#
		for peer in 1 2 3; do [ $peer = # ] || bridge fdb append 00:00:00:00:00:00 dev tunnel dst 10.88.0.$peer; done
		ip addr add 10.99.0.#/24 dev tunnel`}
	// As with "docker run -p 7400:7400", all nodes have the same address.
	dockerLayout = networkLayout{address: "10.77.0.#", host: `
		ip link add docker0 up type veth peer name inner netns $CONTAINER
		ip addr add 172.17.0.1/16 dev docker0
		echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'add table ip nat
			add chain ip nat pre { type nat hook prerouting priority -100; }
			add chain ip nat post { type nat hook postrouting priority 100; }
			add rule ip nat pre iifname eth0 meta l4proto { tcp, udp } th dport 7400 dnat to 172.17.0.2
			add rule ip nat post oifname eth0 masquerade'`,
		container: `ip link del eth0; ip link set inner up; ip addr add 172.17.0.2/16 dev inner; ip route add default via 172.17.0.1`}
)

func forHost(text string, host int) string { return strings.ReplaceAll(text, "#", fmt.Sprint(host)) }

func (l networkLayout) hostPort(host int) string {
	return net.JoinHostPort(forHost(l.address, host), "7400")
}

// newLayoutWorld returns three nodes without --listen and --advertise, which join through the first host's address.
func newLayoutWorld(t *testing.T, l networkLayout) *world {
	w := newWorld(t, 2*time.Minute, testcluster.Options{Namespace: true, Spare: 3})
	for i, n := range w.Nodes {
		container := w.Network.Space(i + 4)
		run := func(space testcluster.Namespace, script string) {
			shell := space.Launcher(app.Launcher{Path: "sh", Args: []string{"-ec", forHost(script, i+1)}})
			cmd := exec.CommandContext(w.ctx, shell.Path, shell.Args...)
			cmd.Env = append(os.Environ(), "CONTAINER="+container.Launcher(app.Launcher{}).Args[2]) // ip netns exec NAME
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("set up the network: %v: %s", err, out)
			}
		}
		if run(n.Space, l.host); l.container != "" {
			n.Space = container
			run(container, l.container)
		}
		if n.Listen = ""; i > 0 {
			n.Peers = []string{l.hostPort(1)}
		}
	}
	return w
}

// awaitReport waits until the complete status of a node satisfies a condition.
func (w *world) awaitReport(n *testcluster.Node, what string, ok func(api.Status) bool) {
	w.t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: n.Dial}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	var st api.Status
	w.eventually(what, func() bool {
		response, err := client.Get("http://" + n.HTTP + "/v1/status")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		st = api.Status{}
		return json.NewDecoder(response.Body).Decode(&st) == nil && ok(st)
	}, &st)
}

// awaitAddresses waits until all nodes know each other by the layout's addresses, and one of them may fail.
func (w *world) awaitAddresses(l networkLayout) {
	w.t.Helper()
	for _, n := range w.Nodes {
		w.awaitReport(n, "the addresses "+l.address, func(st api.Status) bool {
			return st.Voters.MayFail == 1 && st.Voters.Note == "" &&
				!slices.ContainsFunc(st.Nodes, func(m api.Node) bool { return m.Address != l.hostPort(int(m.Name[1]-'0')) })
		})
	}
}

// loseHosts kills each given node while it is primary, together with its guard, and restarts it after the failover.
func (w *world) loseHosts(l networkLayout, nodes []*testcluster.Node) {
	w.t.Helper()
	for _, n := range nodes {
		w.awaitAddresses(l)
		if w.primary() != n {
			w.makePrimary(n)
		}
		w.must(n.SignalGuards(syscall.SIGSTOP))
		n.Kill()
		w.must(n.KillGuards())
		next := w.primary(n)
		w.must(w.insertItem(next.DB(testcluster.DatabaseName)))
		_, err := next.Run(w.ctx, "sync", testcluster.DatabaseName)
		w.must(err)
		moves := strings.Count(n.LogTail(1<<30), "advertising the address")
		w.must(w.StartNode(n))
		w.must(w.WaitSettled(w.ctx))
		if w.awaitAddresses(l); strings.Count(n.LogTail(1<<30), "advertising the address") != moves {
			w.t.Errorf("%s has forgotten its address", n)
		}
	}
}

func TestHostsChooseAddressesAndFailOver(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]networkLayout{"private": privateLayout, "IPv6": ipv6Layout, "overlay": overlayLayout, "Docker": dockerLayout} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			losses := 3
			if l != privateLayout {
				testenv.Extended(t, "starts a cluster on a less common network")
				losses = pick(1, 3)
			}
			w := newLayoutWorld(t, l)
			w.must(w.Start(w.ctx))
			w.loseHosts(l, w.Nodes[:losses])
		})
	}
}

// Explicit addresses win even if they do not work, and the status then says what to change.
func TestUnreachableAddressesAreReported(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for the voters to check each other")
	w := newLayoutWorld(t, privateLayout)
	for i, n := range w.Nodes {
		n.Args = []string{"--advertise", forHost("10.88.0.#:7400", i+1)}
	}
	w.must(w.Start(w.ctx))
	w.awaitReport(w.Nodes[0], "the broken link", func(st api.Status) bool {
		return st.Voters.MayFail == 0 && slices.ContainsFunc(st.Problems, func(p api.Finding) bool {
			return strings.HasPrefix(p.Message, "n2 at 10.88.0.2:7400 cannot connect to n3 at 10.88.0.3:7400")
		})
	})
}

// A rolling upgrade replaces the public addresses only if they do not work. LSNODE_RELEASED_BIN names a binary of a
// release that advertises them, which saves compiling it.
func TestUpgradeKeepsOnlyWorkingAddresses(t *testing.T) {
	t.Parallel()
	older := os.Getenv("LSNODE_RELEASED_BIN")
	if older == "" {
		older = fromCommit(t, "7c9b20a9")[oldVersion]
	}
	for name, after := range map[string]networkLayout{"closed": privateLayout, "open": {host: publicNetwork, address: "10.88.0.#"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newLayoutWorld(t, networkLayout{host: after.host, address: privateLayout.address})
			for _, n := range w.Nodes {
				n.Binary = older
			}
			w.must(w.Start(w.ctx))
			install := func(binary string) {
				for _, n := range slices.Backward(w.Nodes) {
					w.must(n.Terminate(time.Minute))
					n.Binary = binary
					w.must(w.StartNode(n))
					w.must(w.WaitSettled(w.ctx))
				}
			}
			install(w.Binary)
			w.loseHosts(after, w.Nodes)
			install(older)
		})
	}
}
