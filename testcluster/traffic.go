package testcluster

import (
	"fmt"
	"os"
	"strings"
)

// Traffic is the number of bytes that have crossed a host's network interface, including the Ethernet, IP and
// TCP headers. The kernel passes a large write as one packet, so its headers count only once.
type Traffic struct{ Received, Sent int64 }

// Traffic returns the counters of the node's interface. The node must be running on a [Network].
func (n *Node) Traffic() (t Traffic, err error) {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", n.PID()))
	if err != nil {
		return t, fmt.Errorf("read the traffic of node %s: %w", n.Name, err)
	}
	_, row, _ := strings.Cut(string(table), " eth0:")
	var other int64
	if _, err := fmt.Sscan(row, &t.Received, &other, &other, &other, &other, &other, &other, &other, &t.Sent); err != nil {
		return t, fmt.Errorf("read the traffic of node %s: %w", n.Name, err)
	}
	return t, nil
}

// Throttle limits a host's link to the given bits per second in each direction. Packets that would wait for more
// than 100 ms are dropped.
func (n *Network) Throttle(host int, bits int64) error {
	return n.changeQueues(host, "replace", "tbf", "rate", fmt.Sprintf("%dbit", bits), "burst", "16k", "latency", "100ms")
}

// Unthrottle undoes [Network.Throttle].
func (n *Network) Unthrottle(host int) error { return n.changeQueues(host, "delete") }

// changeQueues runs "tc qdisc" on both ends of a host's link.
func (n *Network) changeQueues(host int, verb string, args ...string) error {
	for space, link := range map[Namespace]string{n.Hub(): fmt.Sprintf("p%d", host), n.Space(host): "eth0"} {
		if err := runTool(append([]string{"tc", "-n", space.name, "qdisc", verb, "dev", link, "root"}, args...)...); err != nil {
			return err
		}
	}
	return nil
}
