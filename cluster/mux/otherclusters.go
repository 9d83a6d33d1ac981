// This file keeps a node apart from other clusters that have its token, and remembers them for the status.
//
// The token does not identify a cluster: "lsnode run" on a reinstalled host bootstraps a second one with it. A member
// therefore offers its cluster ID as an additional ALPN protocol in every handshake. A member of another cluster
// selects that protocol, sends its own cluster ID and closes the connection, so no handler ever sees the peer.
//
// A node that is not a member yet offers no ID, and accepts any.

package mux

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// ErrForeignCluster is wrapped when a peer has this node's token, but belongs to another cluster.
var ErrForeignCluster = errors.New("the node belongs to another cluster with the same token")

// ForeignPrefix precedes the cluster ID in the additional ALPN protocol.
const ForeignPrefix = "lsnode-cluster/"

// foreignMemory is how long a contact with another cluster is reported. Members retry a lost peer every few seconds.
const foreignMemory = 15 * time.Second

// ForeignContact is the latest contact with another cluster.
type ForeignContact struct {
	Cluster string
	Address string // "host:port", or only the host if the peer has connected
	at      time.Time
}

// ForeignWatch records the contacts with other clusters. It is safe for concurrent use. A nil ForeignWatch belongs to no cluster.
type ForeignWatch struct {
	Own    func() string // returns this node's cluster ID, or "" before it has one
	Logger *slog.Logger

	mu       sync.Mutex
	contacts map[string]ForeignContact // by cluster ID
}

// Offer returns the ALPN protocols that a client adds to the one that it wants.
func (w *ForeignWatch) Offer() []string {
	if w == nil || w.Own() == "" {
		return nil
	}
	return []string{ForeignPrefix + w.Own()}
}

// Select returns the protocol among a client's that names another cluster, or "" if there is none.
func (w *ForeignWatch) Select(offered []string) string {
	for _, protocol := range offered {
		if id, ok := strings.CutPrefix(protocol, ForeignPrefix); ok && w.Differs(id) {
			return protocol
		}
	}
	return ""
}

// Differs reports whether a peer's cluster ID and this node's are both known, and not the same.
func (w *ForeignWatch) Differs(cluster string) bool {
	return w != nil && cluster != "" && w.Own() != "" && cluster != w.Own()
}

// Note records a contact with another cluster, and returns an error that wraps [ErrForeignCluster].
func (w *ForeignWatch) Note(cluster, address string) error {
	known := w.Recent()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.contacts == nil {
		w.contacts = map[string]ForeignContact{}
	}
	w.contacts[cluster] = ForeignContact{cluster, address, time.Now()}
	if i := slices.IndexFunc(known, func(c ForeignContact) bool { return c.Cluster == cluster }); i < 0 {
		w.Logger.Error("another cluster has this cluster's token, and is ignored; if lsnode run has created one of them "+
			"by mistake, stop its node, move its data directory away, and start it with lsnode join",
			"cluster", w.Own(), "other", cluster, "address", address)
	} else if host, _, _ := net.SplitHostPort(known[i].Address); host == address {
		w.contacts[cluster] = ForeignContact{cluster, known[i].Address, time.Now()} // keep the port
	}
	return fmt.Errorf("%w (cluster %s at %s)", ErrForeignCluster, cluster, address)
}

// Recent returns the clusters with which this node has had contact lately, sorted by ID.
func (w *ForeignWatch) Recent() []ForeignContact {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.contacts, func(_ string, c ForeignContact) bool { return time.Since(c.at) > foreignMemory })
	return slices.SortedFunc(maps.Values(w.contacts), func(a, b ForeignContact) int { return cmp.Compare(a.Cluster, b.Cluster) })
}
