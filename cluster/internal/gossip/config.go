package gossip

import (
	"cmp"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lsnode/lsnode/cluster/mux"
)

// Protocol is the ALPN of gossip's streams.
const Protocol = "lsnode-gossip/1"

// Config configures [Open]. Mux, Key and Advertise are required.
type Config struct {
	// Mux carries gossip's packets and streams over the node's cluster port.
	Mux *mux.Mux
	// Key is the gossip key, 32 bytes.
	Key []byte
	// Accept lists additional keys for decrypting incoming gossip. Default none.
	Accept [][]byte
	// Cluster is the cluster ID. Gossip with a different ID is ignored. Default "".
	Cluster string
	// Advertise is the "host:port" at which other nodes reach this one. Open resolves a host name; see
	// [Gossip.AnnounceAddress] for later changes.
	Advertise string
	// Host is the IP address to advertise if the host name in Advertise cannot be resolved. If Host is unset,
	// Open fails in that case.
	Host netip.Addr
	// Name is the node's display name. Default "".
	Name string
	// HTTP is the address of the node's HTTP interface. Default "".
	HTTP string
	// Version is the lsnode version. Default "".
	Version string
	// Known returns the addresses of the expected nodes, as "host:port" or "ID@host:port". Those that are not
	// alive are contacted periodically. Default none.
	Known func() []string
	// Probe is the interval between liveness probes. In a small cluster, a dead node is detected after about
	// four intervals. Default 500 ms.
	Probe time.Duration
	// Rejoin is the interval between attempts to contact expected nodes that are not alive. Default 2 s.
	Rejoin time.Duration
	// Logger receives log messages. By default they are discarded.
	Logger *slog.Logger
}

func (c Config) withDefaults() (Config, error) {
	if c.Mux == nil || len(c.Key) != 32 || c.Advertise == "" {
		return c, errors.New("port, 32-byte key and address are required")
	}
	if c.Known == nil {
		c.Known = func() []string { return nil }
	}
	c.Probe = cmp.Or(c.Probe, 500*time.Millisecond)
	c.Rejoin = cmp.Or(c.Rejoin, 2*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

// options returns memberlist's default LAN configuration with lsnode's overrides.
func (c Config) options(name string, t *transport, m *members, keys *memberlist.Keyring) *memberlist.Config {
	o := memberlist.DefaultLANConfig()
	o.Name = name
	o.Transport = t
	o.Label = c.Cluster
	o.Keyring = keys
	o.Delegate = m
	o.Events = m
	o.LogOutput = nil
	// Log all memberlist output at debug level. Any stray UDP packet can make it report an error, and this
	// package logs joins and departures itself.
	o.Logger = slog.NewLogLogger(c.Logger.With("part", "gossip").Handler(), slog.LevelDebug)
	o.ProbeInterval = c.Probe
	o.ProbeTimeout = c.Probe / 2
	o.SuspicionMult = 3
	o.SuspicionMaxTimeoutMult = 2
	o.AwarenessMaxMultiplier = 3
	o.GossipInterval = c.Probe / 2
	o.EnableCompression = false // compression costs more than it saves for messages of about 100 bytes
	o.PushPullInterval = 20 * c.Probe
	o.TCPTimeout = streamTimeout
	return o
}

// streamTimeout limits a complete exchange over a stream.
const streamTimeout = 3 * time.Second
