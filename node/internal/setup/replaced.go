//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/replication"
)

// A disaster recovery keeps the cluster's ID and token, so those do not tell the recovered cluster from the one that it has
// replaced. This file fails a join to the older cluster, or by one of its members. Other commands still work there,
// because the recovery may have been a mistake.

// startPatience limits the wait for a member that the setup has just started, before its join is checked.
const startPatience = 5 * time.Second

// checkNotReplaced returns an error if the request joins a replaced cluster, or is a join by one of its members. It
// returns checkLater = true if this host is a member whose node is not running, because only that node can tell.
func (v view) checkNotReplaced(ctx context.Context, cfg node.Config) (checkLater bool, _ error) {
	switch {
	case !v.passed.joins(), v.site != nil: // [view.checkJoin] has checked the peers of a site file
		return false, nil
	case !v.installed.member:
		return false, replication.CheckNotReplaced(ctx, v.token, v.request.Peers)
	case v.passed.has("bootstrap-expect"): // deploy/hosts.sh passes --peers to every member, also for a deploy
		return false, nil
	}
	st, err := localStatus(ctx, v.dataDir())
	if err != nil {
		return true, nil
	}
	return false, v.checkMemberJoin(ctx, cfg, st)
}

// checkStartedMember completes [view.checkNotReplaced] once the node has started. If it does not, --await reports that.
func (v view) checkStartedMember(ctx context.Context, cfg node.Config) error {
	waiting, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	st, err := localStatus(ctx, cfg.DataDir)
	// A node that has just started may know its cluster's state only once it has a primary.
	for (err != nil || st.Primary == "") && backoff.Sleep(waiting, servicePollInterval) {
		st, err = localStatus(ctx, cfg.DataDir)
	}
	if err != nil {
		return nil
	}
	return v.checkMemberJoin(ctx, cfg, st)
}

// checkMemberJoin queries this host's node, whose status is st, the other members and the peers, and calls judgeMemberJoin.
func (v view) checkMemberJoin(ctx context.Context, cfg node.Config, st api.Status) error {
	self := replication.Introduce(ctx, v.token, []string{ownAddress(cfg, st)})
	if len(self) == 0 {
		return nil
	}
	var peers, members []replication.Introduction
	var queries sync.WaitGroup
	queries.Go(func() { peers = replication.Introduce(ctx, v.token, v.request.Peers) })
	queries.Go(func() { members = replication.Introduce(ctx, v.token, self[0].Members) })
	queries.Wait()
	return judgeMemberJoin(self[0], members, peers)
}

// ownAddress returns the address at which this host reaches its own running node.
func ownAddress(cfg node.Config, st api.Status) string {
	if i := slices.IndexFunc(st.Nodes, func(n api.Node) bool { return n.ID == st.ID }); i >= 0 {
		return st.Nodes[i].Address
	}
	cfg, _ = cfg.WithDefaults() // the plan has validated the configuration
	if host, port, _ := net.SplitHostPort(cfg.Listen); host == "" || net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("localhost", port)
	}
	return cfg.Listen
}

// judgeMemberJoin returns an error if a recovery has replaced the cluster of self, or that of all the peers. An old host
// among the peers is no obstacle if another peer is in the cluster of self, as when a playbook lists every host.
func judgeMemberJoin(self replication.Introduction, members, peers []replication.Introduction) error {
	if r := self.ReplacementAmong(slices.Concat(members, peers)); r != nil {
		return fmt.Errorf("this host belongs to a cluster that a recovery has replaced: %s; %s", r.Effect(), r.MemberRemedy())
	}
	if slices.ContainsFunc(peers, self.SameOrigin) {
		return nil
	}
	return replication.CheckPeers(append(slices.Clone(peers), self))
}
