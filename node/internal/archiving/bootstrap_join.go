package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
)

// ClusterAliveError reports that the cluster that owns an archive is still running, so a new cluster must
// not be bootstrapped from that archive.
type ClusterAliveError struct {
	Archive string   // URL of the archive
	Cluster string   // ID of the running cluster
	Members []string // addresses of the members that responded
}

// Error describes the problem and how to join the running cluster.
func (e *ClusterAliveError) Error() string {
	return fmt.Sprintf("archive %s belongs to running cluster %s, so this node would become a second primary; "+
		"join it with lsnode join --peers %s and the same flags (lsnode run --or-join does so automatically)",
		e.Archive, e.Cluster, strings.Join(e.Members, ","))
}

// memberProbeTimeout limits the check that a cluster is down before it is restored from its archive. It is how
// long the cluster's former members have to respond.
const memberProbeTimeout = 5 * time.Second

// checkClusterDown verifies that the cluster that owns an archive is not running. It contacts the members that
// the archive lists, and returns a [*ClusterAliveError] if any of them responds as a member of that cluster.
func (b *Bootstrap) checkClusterDown(ctx context.Context, url string, own owner.Owner, token secure.Token) (err error) {
	s, err := cluster.NewSpokesman(token, b.Cluster.Self())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, memberProbeTimeout)
	defer cancel()
	var (
		mu     sync.Mutex
		alive  []string
		probes sync.WaitGroup
	)
	for _, m := range own.Members {
		probes.Go(func() {
			if id, err := s.Meet(ctx, m.Address); err != nil || id != own.Cluster {
				b.Shared.Logger.Info("a member of the archive's cluster does not respond", "node", m.Name, "address", m.Address,
					"cluster", id, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			alive = append(alive, m.Address)
		})
	}
	probes.Wait()
	if slices.Sort(alive); len(alive) > 0 {
		return &ClusterAliveError{Archive: url, Cluster: own.Cluster, Members: alive}
	}
	b.Shared.Logger.Warn("no member of the archive's cluster responds; bootstrapping the cluster from the archive on this node",
		"archive", url, "cluster", own.Cluster, "members", own.Places())
	return nil
}

// Run bootstraps a cluster. The configured archive may turn out to belong to a cluster that is still running.
// With --or-join, Run then joins that cluster instead.
func (b *Bootstrap) Run(ctx context.Context) error {
	err := b.createCluster(ctx)
	if err == nil && b.Config.Token != "" && b.Config.Archive == "" && b.Config.Expect == 0 {
		b.Shared.Logger.Warn("bootstrapping a new cluster with the provided token; " +
			"no peers are known, so this node cannot check whether a cluster with that token is already running; " +
			"if one is, stop this node, empty its data directory, and start it with lsnode join --peers HOST:PORT")
	}
	var alive *ClusterAliveError
	if !errors.As(err, &alive) || !b.Config.OrJoin {
		return err
	}
	b.Shared.Logger.Info("the archive's cluster is running; joining it", "cluster", alive.Cluster,
		"peers", alive.Members)
	b.Databases.CreatePlaceholders()
	if err := b.Cluster.Join(ctx, alive.Members); err != nil {
		b.Databases.RemovePlaceholders()
		return err
	}
	return nil
}
