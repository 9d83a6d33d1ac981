//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// A disaster recovery keeps the cluster's ID and token, so those do not tell the recovered cluster from the one that it has
// replaced. This file fails a join to the older cluster, or by one of its members. Other commands still work there,
// because the recovery may have been a mistake.

// Limits of the wait for a member that the setup has just started, before its join is checked.
const (
	startPatience   = 30 * time.Second // for the node's first response
	primaryPatience = 5 * time.Second  // for a primary, from that response
)

// checkNotReplaced returns an error if the request joins a replaced cluster, or is a join by one of its members. It
// returns checkLater = true if this host is a member whose node is stopped or may still be starting, because only that node
// can tell.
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
	return st.Primary == "", v.checkMemberJoin(ctx, cfg, st)
}

// applyAndCheckMember applies a plan, and completes [view.checkNotReplaced] once the node has started. If that refuses the
// join, it restores the files and the state of the service. If the node does not start, --await reports that.
//
// The node gets its new peers only after the check. A newer cluster among them would tell it that it is no member, and it
// would exit before it can be checked.
func (v view) applyAndCheckMember(ctx context.Context, p servicePlan) (summary string, err error) {
	files := p.files()
	for _, path := range []string{serviceBeforeExec, servicePreviousEnv, servicePrevious} {
		files = append(files, systemd.File{Path: v.path(path), NoRestart: true})
	}
	before, err := systemd.TakeSnapshot(files)
	if err != nil {
		return "", err
	}
	if summary, err = v.apply(ctx, v.planWithoutNewPeers(ctx, p)); err != nil {
		return "", err
	}
	st, responds := awaitStart(ctx, p.config.DataDir)
	refusal := ctx.Err() // an interrupted check must not pass
	if responds && refusal == nil {
		refusal = cmp.Or(v.checkMemberJoin(ctx, p.config, st), ctx.Err())
	}
	if refusal != nil {
		if err := before.Restore(); err != nil {
			return "", fmt.Errorf("%w\nSetup could not restore the earlier settings: %w", refusal, err)
		}
		return "", refusal
	}
	// A node that setup has started may need the new peers to find its cluster.
	needsPeers := !before.Active && st.Primary == ""
	config := p.configFile
	config.NoRestart = !needsPeers
	_, err = v.install(ctx, []systemd.File{{Path: v.path(EnvironmentFile), Text: p.environment, Mode: 0o600, NoRestart: true}, config})
	return summary, err
}

// planWithoutNewPeers returns a plan like p that keeps the installed peers, but reports the same changes. It returns p if the
// other settings are invalid without the new peers.
func (v view) planWithoutNewPeers(ctx context.Context, p servicePlan) servicePlan {
	isPeers := func(one systemd.Setting) bool { return one.Key == "peers" }
	held := v
	held.settings = v.settings.withFlags(slices.DeleteFunc(slices.Clone(v.settings.flags), isPeers))
	interim, err := held.plan(ctx, p.account)
	if err != nil {
		return p
	}
	interim.stored, interim.deployTo = p.stored, p.deployTo
	return interim
}

// awaitStart returns the status of a node that is starting. It also waits briefly for a primary, because the node may know
// its cluster's state only then. It gives up early if the node exits.
func awaitStart(ctx context.Context, dataDir string) (latest api.Status, responds bool) {
	deadline, restarts := time.Now().Add(startPatience), systemd.Restarts()
	for {
		if st, err := localStatus(ctx, dataDir); err == nil {
			if !responds {
				deadline = time.Now().Add(primaryPatience)
			}
			latest, responds = st, true
		}
		exited := !systemd.Active() || systemd.Restarts() > restarts
		if latest.Primary != "" || exited || time.Now().After(deadline) || !backoff.Sleep(ctx, servicePollInterval) {
			return latest, responds
		}
	}
}

// findReplacement returns the problem of a node with the status st if a recovery has replaced its cluster, and otherwise
// nothing. The status can lack that problem for some seconds after a start, so the node and its primary read the archive now.
func findReplacement(ctx context.Context, token string, st api.Status) []api.Finding {
	if i := slices.IndexFunc(st.Problems, func(f api.Finding) bool { return f.Code == health.CodeReplaced }); i >= 0 {
		return st.Problems[i : i+1]
	}
	var addresses []string
	for _, n := range st.Nodes {
		if n.ID == st.ID || n.Name == st.Primary {
			addresses = append(addresses, n.Address)
		}
	}
	for _, member := range replication.Introduce(ctx, token, addresses) {
		if r := member.Replaced; r != nil {
			return []api.Finding{{Message: r.Problem(st.Node), Remedy: r.MemberRemedy()}}
		}
	}
	return nil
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
