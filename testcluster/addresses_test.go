package testcluster_test

import (
	"encoding/json"
	"fmt"
	"iter"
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
	openLayout    = networkLayout{host: publicNetwork, address: "10.77.0.#"}
	// The second host connects from a floating address, and the others from temporary ones.
	ipv6Layout = networkLayout{address: "fd77::#", host: publicNetwork + closePublic + `
		echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad
		[ # = 2 ] || echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
		ip addr add fd77::#/64 dev eth0 nodad mngtmpaddr
		[ # != 2 ] || ip addr add fd77::100/64 dev eth0 nodad`}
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
// A fourth node is a read replica that has only the public network.
func newLayoutWorld(t *testing.T, l networkLayout, size int) *world {
	w := newWorld(t, 2*time.Minute, testcluster.Options{Namespace: true, Size: size, Spare: size})
	for _, n := range w.Nodes[3:] {
		w.configure(4, "ip addr flush dev eth0;"+publicNetwork)
		n.Listen, n.Peers, n.Nonvoter = "", []string{"10.88.0.1:7400"}, true
	}
	for i, n := range w.Nodes[:3] {
		w.configure(i+1, l.host)
		if l.container != "" {
			n.Space = w.Network.Space(size + i + 1)
			w.configure(i+1, l.container)
		}
		if n.Listen = ""; i > 0 {
			n.Peers = []string{l.hostPort(1)}
		}
	}
	return w
}

// configure runs a script of a layout in the namespace of a host's node.
func (w *world) configure(host int, script string) {
	shell := w.Nodes[host-1].Space.Launcher(app.Launcher{Path: "sh", Args: []string{"-ec", forHost(script, host)}})
	cmd := exec.CommandContext(w.ctx, shell.Path, shell.Args...)
	cmd.Env = append(os.Environ(), "CONTAINER="+w.Network.Space(len(w.Nodes) + host).Launcher(app.Launcher{}).Args[2]) // ip netns exec NAME
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("set up the network: %v: %s", err, out)
	}
}

// install restarts the nodes with a binary, one after the other.
func (w *world) install(binary string, nodes iter.Seq2[int, *testcluster.Node]) {
	for _, n := range nodes {
		testenv.Must(w.t, n.Terminate(time.Minute))
		n.Binary = binary
		testenv.Must(w.t, w.StartNode(n))
		testenv.Must(w.t, w.WaitSettled(w.ctx))
	}
}

// upgradeStopped stops all nodes, and starts them with the current version.
func (w *world) upgradeStopped() {
	for _, n := range slices.Backward(w.Nodes) {
		testenv.Must(w.t, n.Terminate(time.Minute))
	}
	for _, n := range w.Nodes {
		n.Binary = w.Binary
		testenv.Must(w.t, w.StartNode(n))
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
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

// awaitAddresses waits until all nodes know the voters by the layout's addresses, and one of them may fail.
func (w *world) awaitAddresses(l networkLayout) {
	w.t.Helper()
	for _, n := range w.Nodes {
		w.awaitReport(n, "the addresses "+l.address, func(st api.Status) bool {
			return st.Voters.MayFail == 1 && st.Voters.Note == "" &&
				!slices.ContainsFunc(st.Nodes, func(m api.Node) bool { return m.Voter && m.Address != l.hostPort(int(m.Name[1]-'0')) })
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
		testenv.Must(w.t, n.SignalGuards(syscall.SIGSTOP))
		n.Kill()
		testenv.Must(w.t, n.KillGuards())
		next := w.primary(n)
		testenv.Must(w.t, w.insertItem(next.DB(testcluster.DatabaseName)))
		_, err := next.Run(w.ctx, "sync", testcluster.DatabaseName)
		testenv.Must(w.t, err)
		moves := strings.Count(n.LogTail(1<<30), "advertising the address")
		testenv.Must(w.t, w.StartNode(n))
		testenv.Must(w.t, w.WaitSettled(w.ctx))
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
			w := newLayoutWorld(t, l, 3)
			testenv.Must(w.t, w.Start(w.ctx))
			w.loseHosts(l, w.Nodes[:losses])
		})
	}
}

// Explicit addresses win even if they do not work, and the status then says what to change.
func TestUnreachableAddressesAreReported(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for the voters to check each other")
	w := newLayoutWorld(t, privateLayout, 3)
	for i, n := range w.Nodes {
		n.Args = []string{"--advertise", forHost("10.88.0.#:7400", i+1)}
	}
	testenv.Must(w.t, w.Start(w.ctx))
	w.awaitReport(w.Nodes[0], "the broken link", func(st api.Status) bool {
		return st.Voters.MayFail == 0 && slices.ContainsFunc(st.Problems, func(p api.Finding) bool {
			return strings.HasPrefix(p.Message, "n2 at 10.88.0.2:7400 cannot connect to n3 at 10.88.0.3:7400")
		})
	})
}

// An upgrade replaces the public addresses only if they do not work. It starts from the last release that
// advertises them.
func TestUpgradeKeepsOnlyWorkingAddresses(t *testing.T) {
	t.Parallel()
	older := fromCommit(t, "7c9b20a9")[oldVersion]
	for name, after := range map[string]networkLayout{"closed": privateLayout, "open": {host: publicNetwork, address: "10.88.0.#"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newLayoutWorld(t, networkLayout{host: after.host, address: privateLayout.address}, 3)
			for _, n := range w.Nodes {
				n.Binary = older
			}
			testenv.Must(w.t, w.Start(w.ctx))
			w.upgradeStopped()
			w.loseHosts(after, w.Nodes)
		})
	}
}

func TestOutsideReplicaLeavesVotersOnTheirNetwork(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster on two networks")
	w := newLayoutWorld(t, openLayout, 4)
	testenv.Must(w.t, w.Start(w.ctx))
	w.loseHosts(openLayout, w.Nodes[:pick(1, 3)])
	w.install(w.Binary, slices.All(w.Nodes[3:]))
	w.awaitAddresses(openLayout)
}

// In release 609d1323, an outside replica moves the voters to their public addresses. LSNODE_PREVIOUS_BIN names its
// binary.
func TestUpgradeReturnsVotersToTheirNetwork(t *testing.T) {
	t.Parallel()
	older := os.Getenv("LSNODE_PREVIOUS_BIN")
	if older == "" {
		older = fromCommit(t, "609d1323")[oldVersion]
	}
	w, public := newLayoutWorld(t, openLayout, 4), networkLayout{address: "10.88.0.#"}
	all := w.Nodes
	for _, n := range all {
		n.Binary = older
	}
	w.Nodes = all[:3]
	testenv.Must(w.t, w.Start(w.ctx))
	w.awaitAddresses(openLayout)
	w.Nodes = all
	testenv.Must(w.t, w.StartNode(all[3]))
	w.awaitAddresses(public)
	w.upgradeStopped() // the first host has no --peers
	w.loseHosts(openLayout, all[:1])
}

// Behind NAT, the node learns of its host's new address only from its peers.
func TestHostsAreRenumberedWhileRunning(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("renumbers three hosts in turn: LSNODE_LONG=1 runs it")
	}
	for name, l := range map[string]networkLayout{"plain": {address: "10.77.0.#"}, "Docker": dockerLayout} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newLayoutWorld(t, l, 3)
			testenv.Must(w.t, w.Start(w.ctx))
			w.awaitAddresses(l)
			l.address = "10.77.0.5#"
			for i, n := range w.Nodes {
				// Without the filter, the peers' ARP caches would keep the old address working through NAT.
				own := n.Space
				n.Space = w.Network.Space(i + 1)
				w.configure(i+1, `ip addr del 10.77.0.#/24 dev eth0; ip addr add 10.77.0.5#/24 dev eth0
					nft 'add chain inet cut old { type filter hook prerouting priority -300; }
						add rule inet cut old ip daddr 10.77.0.# drop'`)
				n.Space = own
				for _, other := range w.Nodes {
					w.awaitReport(other, "the new address of "+n.Name, func(st api.Status) bool {
						return slices.ContainsFunc(st.Nodes, func(m api.Node) bool { return m.Address == l.hostPort(i+1) })
					})
				}
			}
			w.loseHosts(l, w.Nodes[:1])
		})
	}
}
