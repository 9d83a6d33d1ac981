package daemon

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/node/api"
)

// newMetrics creates this node's metrics.
func (n *Node) newMetrics() *metrics.Metrics {
	return metrics.New(metrics.Sources{
		Version:   n.cfg.Version,
		Summary:   n.cfg.MetricsSummary,
		Status:    func() api.Status { return n.Status(context.Background()) },
		Lease:     func() float64 { return leaseRemaining(n.roles.Lease(), n.cluster.SoleVoter) },
		Followers: n.followerPositions,
		LogBytes:  func() int64 { return directoryBytes(filepath.Join(n.cfg.DataDir, "log")) },
	})
}

// followerPositions returns each follower's TXID in each database, and its lag in transactions. It returns
// nil unless this node is the primary.
func (n *Node) followerPositions() (all []metrics.Follower) {
	if n.roles.Current() != cluster.RolePrimary {
		return nil
	}
	own, s := n.heartbeats.Ends().Positions, n.cluster.State()
	for id, positions := range n.heartbeats.Followers() {
		name := s.Nodes[id].Name
		if name == "" { // the node has been removed
			continue
		}
		for db, pos := range positions {
			all = append(all, metrics.Follower{
				Node: name, Database: db, TXID: uint64(pos.TXID), Lag: uint64(own[db].TXID - min(pos.TXID, own[db].TXID)),
			})
		}
	}
	return all
}

// leaseRemaining returns the number of seconds for which the lease still allows writes. It returns +Inf if
// the lease is valid and this node is the only voter.
func leaseRemaining(lease *cluster.Lease, sole func() bool) float64 {
	switch {
	case lease == nil || !lease.Valid():
		return 0
	case sole():
		return math.Inf(1)
	}
	return max(0, time.Until(lease.Until()).Seconds())
}

// directoryBytes returns the total size of the regular files directly in dir.
func directoryBytes(dir string) int64 {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0
	}
	var sum int64
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
	}
	return sum
}
