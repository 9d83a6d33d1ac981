package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/status"
	"github.com/lsnode/lsnode/walstream"
)

// Status implements [httpapi.Backend]. It only gathers facts, and leaves the verdict to [status.Assess].
func (n *Node) Status(context.Context) api.Status {
	s := n.cluster.State()
	report := api.Status{
		Cluster: n.cluster.ID(), Node: n.cfg.Name, ID: n.cluster.Self(),
		Role: n.roles.Reported(), Epoch: s.Epoch, Guard: n.guard.status(), Paused: n.pauseStatus(), Token: n.tokenStatus(),
	}
	primary := n.roles.Primary()
	report.Primary, report.Awaits = s.Nodes[primary].Name, s.Nodes[n.cluster.Awaits()].Name
	voters, releaseDirs := n.cluster.Voters(), n.settings.ReleaseDirs()
	for _, m := range s.Members() {
		gossiped, _ := n.cluster.Gossip(m.ID)
		var application, worker api.ApplicationState
		if !m.Witness {
			application, worker = n.app.StatesOf(m.ID)
		}
		report.Nodes = append(report.Nodes, api.Node{
			Name: m.Name, ID: m.ID, Address: m.Address, HTTP: m.HTTP, Role: n.roles.MemberRole(m.ID, primary),
			Voter: slices.Contains(voters, m.ID), Alive: m.ID == n.cluster.Self() || n.cluster.Alive(m.ID),
			Version: n.cluster.Version(m.ID), DiskFull: n.cluster.Alive(m.ID) && gossiped.DiskFull,
			NoPromote: m.NoPromote || m.Witness, NoUDP: n.cluster.GossipBlocked(m.ID),
			ReadReplica: m.Nonvoter, Ephemeral: m.Ephemeral, Problem: api.Problem(gossiped.Problem),
			Application: application, JobWorker: worker, ReleaseDir: releaseDirs[m.ID],
		})
	}
	report.Timing = status.Timing(n.cluster.Timing(), s)
	report.Settings = n.settings.Status()
	for _, c := range n.cluster.Foreign.Recent() {
		report.OtherClusters = append(report.OtherClusters, api.OtherCluster{ID: c.Cluster, Address: c.Address})
	}
	report.Newer = report.NewerThan(n.cfg.Version)
	if err := n.shared.Clock.CheckSkew(); err != nil {
		report.Clock = err.Error()
	}
	now := time.Now()
	report.Archive = n.archives().Status(now)
	report.Archive.Vote = n.vote.Status(report.Archive)
	report.MissedRecovery = primary == "" && n.cluster.MissedRecovery()
	report.Databases = n.databases.Status(now)
	unjudged := n.strays.Report(&report)
	n.feeds.Status(report.Databases)
	report.Disks = n.disks.Status()
	report.Application, report.JobWorker = n.app.Status(), n.app.WorkerStatus()
	report.Commands = n.app.CommandStatus()
	report.FailedWrites = n.app.ExcusedWrites()
	report.NATS = n.stream.Status()
	return status.Assess(report, status.Facts{
		Now: now, ArchiveVotes: n.cluster.ArchiveVoter() != "", NoPrimary: n.roles.WithoutPrimary(), Unheard: n.roles.Unheard(),
		TooOld:        n.cluster.TooOld(),
		ElectionError: n.cluster.ElectionError(), Stalled: n.stalledDatabases(), Unjudged: unjudged,
		BrokenLinks: n.links.Broken(), Application: n.app.Faults(), LockedOut: n.shared.StaleIndexes.Holders(),
		DownTargets: n.proxies.DownTargets(), Names: n.names.Names(), Config: &n.cfg, ClockJump: n.shared.Clock.CheckJump(),
		SchemaErrors: n.schemaErrors(), Replaced: n.archives().Replacement(), ReadsNeedPrimary: n.proxies.ReadsNeedPrimary(),
		BadGateways: n.proxies.BadGateways(), FailedReleases: n.settings.FailedReleases(),
		Renamed: n.databases.Renamed(), Skipped: n.databases.SkippedInUse(),
		RecoveredReplica:  n.recoveredReplica,
		ReplacedByWitness: n.hostsReplacedByWitness(),
	})
}

// Ready implements [httpapi.Backend].
func (n *Node) Ready() error {
	return n.ready(n.conditions())
}

// ready implements [Node.Ready] for the result of [Node.conditions].
func (n *Node) ready(all []health.Condition, notCreated []string) error {
	err := n.health.Serving(all)
	errs := slices.DeleteFunc([]error{n.disks.Err(), n.checkDeletions(), err}, func(err error) bool { return err == nil })
	if len(errs) == 0 && n.roles.Primary() == "" {
		errs = append(errs, errors.New("no primary is reachable"))
	}
	if len(notCreated) == 0 {
		return errors.Join(errs...)
	}
	message := "waiting for the application to create " + strings.Join(notCreated, ", ")
	if n.roles.Current() != cluster.RolePrimary {
		message += " on the primary"
	}
	if len(errs) > 0 {
		return errors.Join(append(errs, errors.New(message))...)
	}
	return &api.Error{Code: http.StatusServiceUnavailable, Message: message, Unmade: notCreated}
}

// conditions returns the conditions of the databases, on which all health checks are based. It lists separately the
// databases that the node needs and that no application has created yet.
func (n *Node) conditions() (all []health.Condition, notCreated []string) {
	var emptyTenants []string
	now, atStart, deleted := time.Now(), n.caughtUp.Load(), n.cluster.State().Deleted
	for _, name := range slices.Sorted(maps.Keys(n.requiredDatabases())) {
		c := health.Condition{Name: name, Tenant: n.databases.IsTenant(name), Empty: n.shared.TXLog.Last(name).IsZero(), LagUnknown: true,
			Signup: atStart != nil && (!atStart.IsRegistered(name) || atStart.Deleted[name] != deleted[name])}
		if d := n.databases.Known(name); d == nil {
			c.Err = fmt.Errorf("%s is not open yet", name)
		} else if u := d.Progress.Undecided(); u != nil {
			c.Err, c.Failed, c.Tenant = fmt.Errorf("%s: %w", name, u), true, c.Tenant && !u.Blocking
		} else if c.Tenant && n.strays.Orphaned(name) && n.roles.Session() == nil { // the cluster lacks it, so no other node is more ready
			continue
		} else if n.notCreated(d) {
			if c.Tenant {
				emptyTenants = append(emptyTenants, name)
			} else {
				notCreated = append(notCreated, name)
			}
			continue
		} else {
			s := d.Progress.Status(name, d.Path, now)
			if c.Lag, c.LagUnknown = s.Unconfirmed, s.LagUnknown; !s.State.Served() {
				c.Err, c.Failed = fmt.Errorf("%s is %s", name, s.State), s.Error != ""
			}
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		notCreated = slices.Sorted(slices.Values(append(notCreated, emptyTenants...)))
	}
	return all, notCreated
}

// replicaHealth returns the conditions for the /replica probe, and their judge.
func (n *Node) replicaHealth() ([]health.Condition, *health.Judge) {
	all, notCreated := n.conditions()
	for _, name := range notCreated {
		all = append(all, health.Condition{Name: name, Err: fmt.Errorf("%s is not created yet", name)})
	}
	return n.withStrayFiles(all), &n.health
}

// withStrayFiles marks the tenants whose paths hold files that are not replicas, and adds the files that deleted
// tenants have left. Applications can read such files, although this node has no commit of them.
func (n *Node) withStrayFiles(all []health.Condition) []health.Condition {
	for i, c := range all {
		// The first transfer of a signup creates the file before the log has a commit.
		if d := n.databases.Known(c.Name); c.Empty && d != nil && (c.Failed || !c.Signup) && !d.Missing() {
			all[i].Stray = d.Path
		}
	}
	for name, path := range n.registry.LeftBehind() {
		all = append(all, health.Condition{Name: name, Tenant: true, Empty: true, Failed: true, Stray: path,
			Err: fmt.Errorf("%s is deleted", name)})
	}
	return all
}

// notCreated reports whether, as far as this node knows, no application has created the database yet. A
// follower that knows no primary cannot tell, and returns false.
func (n *Node) notCreated(d *database.Database) bool {
	if n.roles.Current() == cluster.RolePrimary {
		return d.Progress.NotCreated()
	}
	return n.roles.Current() == cluster.RoleFollower && n.roles.Primary() != "" && n.shared.TXLog.Last(d.Name).IsZero() &&
		!n.cluster.State().IsRegistered(d.Name)
}

// requiredDatabases returns the names of the databases that this node must serve to be ready:
//   - the cluster's databases that this node replicates
//   - any other databases that this node has opened
//   - on the primary, the locally configured databases, open or not, unless they were unregistered
func (n *Node) requiredDatabases() map[string]bool {
	required := n.databases.ClusterDatabases()
	for _, d := range n.databases.All() {
		required[d.Name] = true
	}
	if n.roles.Current() == cluster.RolePrimary {
		for _, name := range n.databases.Names() {
			required[name] = true
		}
	}
	return required
}

// Remove implements [httpapi.Backend].
func (n *Node) Remove(ctx context.Context, node string) error {
	return toAPIError(n.cluster.Remove(ctx, node))
}

// toAPIError adds the matching error of package api to well-known errors of package cluster, so that errors.Is
// finds both. It returns other errors unchanged.
func toAPIError(err error) error {
	for from, to := range map[error]error{
		cluster.ErrNoPrimary: api.ErrNoPrimary, cluster.ErrUnknownNode: api.ErrUnknownNode,
		cluster.ErrNotVoter: api.ErrRefused, cluster.ErrNotCaughtUp: api.ErrRefused, cluster.ErrSoleVoter: api.ErrRefused,
		cluster.ErrIsPrimary: api.ErrRefused, cluster.ErrUnreachable: api.ErrRefused, cluster.ErrInvalid: api.ErrRefused,
		cluster.ErrRotating: api.ErrRefused,
	} {
		if errors.Is(err, from) {
			return classifiedError{err, to}
		}
	}
	return err
}

// classifiedError wraps an error together with a sentinel error of package api that classifies it. errors.Is
// matches both, but the message is only that of the original error.
type classifiedError struct{ err, class error }

func (e classifiedError) Error() string   { return e.err.Error() }
func (e classifiedError) Unwrap() []error { return []error{e.class, e.err} }

var _ httpapi.Backend = (*Node)(nil)

// Verify implements [httpapi.Backend].
func (n *Node) Verify(ctx context.Context, name string, deep bool) (api.Verified, error) {
	return n.verifier.Verify(ctx, name, deep)
}

// Rollback implements [httpapi.Backend].
func (n *Node) Rollback(ctx context.Context, name string, to api.Point, preview bool) (api.RolledBack, error) {
	return n.archives().RollBack(ctx, name, to, preview, n.Sync)
}

// Drill implements [httpapi.Backend].
func (n *Node) Drill(ctx context.Context) (api.Killed, error) {
	return replication.NewDriller(n.roles, n.CaughtUp).Run(ctx)
}

// Sync implements [httpapi.Backend].
func (n *Node) Sync(ctx context.Context, name string) (api.Synced, error) {
	return n.confirmer.Sync(ctx, name)
}

// Wait implements [httpapi.Backend].
func (n *Node) Wait(ctx context.Context, name string, pos walstream.Position) error {
	return n.roles.WaitVisible(ctx, name, pos)
}

// Overview implements [httpapi.Backend].
func (n *Node) Overview(ctx context.Context) api.Overview { return n.overviews.Overview(ctx) }

var _ httpapi.Changes = (*Node)(nil)

// Changes implements [httpapi.Changes].
func (n *Node) Changes(ctx context.Context, db, since string, tables []string, send func(api.Change) error) error {
	return n.feeds.Changes(ctx, db, since, tables, send)
}
