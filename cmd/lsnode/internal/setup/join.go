//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/firststart"
	"github.com/lsnode/lsnode/internal/core/replication"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/node"
)

// liveCluster is what a joining host takes from the running cluster instead of the site file.
type liveCluster struct {
	archive   declared.Archive
	databases []string // those that the file and the flags lack, as NAME=PATH
}

// checkJoin checks that the site file's cluster is running, accepts the token, and has not been replaced.
func (v view) checkJoin(ctx context.Context) (liveCluster, error) {
	clusters, otherToken := replication.PeerClusters(ctx, v.token, v.request.Peers)
	if err := v.site.checkPeers(v.request.Peers, clusters, otherToken); err != nil {
		return liveCluster{}, err
	}
	responding := slices.Sorted(maps.Keys(clusters))
	members := replication.Introduce(ctx, v.token, responding)
	if err := replication.CheckPeers(members); err != nil {
		return liveCluster{}, err
	}
	live, known := declared.QueryArchive(ctx, v.token, responding)
	same := slices.Equal(live.URLs, v.site.Archive.URLs) && slices.Equal(live.Recipients, v.site.Archive.Recipients)
	if known && !same {
		v.notef("warning: the cluster's archive or its recipients differ from the file's, and the cluster's apply; "+
			"for a later recovery, renew the file with %s", exportCommand)
	}
	if own := destinations(v.passed.values("archive")); len(own) > 0 {
		v.reportOmitted(live.URLs, own)
	}
	return liveCluster{archive: live, databases: v.followPrimary(ctx, members)}, nil
}

// checkPeers judges the result of [replication.PeerClusters]. One member is enough, because the list may include the host
// that is being replaced.
func (f *siteFile) checkPeers(peers []string, clusters map[string]string, otherToken []string) error {
	for _, peer := range slices.Sorted(maps.Keys(clusters)) {
		if clusters[peer] != f.Cluster {
			return fmt.Errorf("peer %s belongs to cluster %s, but the file describes cluster %s; correct --peers, or run %s on that peer",
				peer, clusters[peer], f.Cluster, exportCommand)
		}
	}
	switch {
	case len(clusters) > 0:
		return nil
	case len(otherToken) > 0:
		return fmt.Errorf("peer %s rejects the token; if the token was rotated, run %s there again, or pass the current token "+
			"with --token-file; otherwise correct --peers", otherToken[0], exportCommand)
	}
	return fmt.Errorf("no member responds at %s; check the address, that lsnode runs there, and that the port is open (TCP and UDP) "+
		"between the hosts; only if all hosts are lost, recover with --archive instead of --peers", strings.Join(peers, ", "))
}

// reportOutcome prints what a node with --or-join has done at its first start, unless an earlier wait has printed that.
func (h host) reportOutcome(cfg node.Config) {
	text, known := map[firststart.Outcome]string{
		firststart.Joined:    "joined the running cluster",
		firststart.Recovered: "recovered the cluster from its backups, because no member responded",
		firststart.Created:   "started a new cluster, because the archive had no backups",
	}[firststart.TakeOutcome(cfg.DataDir)]
	if known {
		_, _ = fmt.Fprintln(h.cli.Out, text) // the node's log has the outcome too
	}
}
