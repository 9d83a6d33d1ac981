package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/disk"
	"github.com/lsnode/lsnode/internal/core/database/stray"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
)

// readiness judges whether this node can serve its databases, for the health probes and for the other members.
type readiness struct {
	follower     *replication.Follower
	cfg          *Config
	cluster      *cluster.Cluster
	registry     *catalog.Registry
	databases    *catalog.Set
	strays       *stray.Tracker
	disks        *disk.Disks
	shared       *dbfile.Shared
	roles        *role.Roles
	caughtUp     *atomic.Pointer[state.State] // see [registrar.caughtUp]
	awaitsVolume func() bool
	vote         *firstVote

	health  health.Judge
	stalled atomic.Pointer[[]string] // see [readiness.stalledDatabases]
}

// Ready implements [httpapi.Backend].
func (r *readiness) Ready() error {
	err := r.ready(r.conditions())
	if readyOrUnmade(err) {
		return cmp.Or(r.vote.check(), err)
	}
	return err
}

// ready implements [readiness.Ready], apart from the wait for a vote, for the result of [readiness.conditions].
func (r *readiness) ready(all []health.Condition, notCreated []string) error {
	err := r.health.Serving(all)
	errs := slices.DeleteFunc([]error{r.disks.Err(), r.checkDeletions(), err}, func(err error) bool { return err == nil })
	if len(errs) == 0 && r.roles.Primary() == "" {
		errs = append(errs, errors.New("no primary is reachable"))
	}
	if len(notCreated) == 0 {
		return errors.Join(errs...)
	}
	message := "waiting for the application to create " + strings.Join(notCreated, ", ")
	if r.roles.Current() != cluster.RolePrimary {
		message += " on the primary"
	}
	if len(errs) > 0 {
		return errors.Join(append(errs, errors.New(message))...)
	}
	return &api.Error{Code: http.StatusServiceUnavailable, Message: message, Unmade: notCreated}
}

// conditions returns the conditions of the databases, on which all health checks are based. It lists separately the
// databases that the node needs and that no application has created yet.
func (r *readiness) conditions() (all []health.Condition, notCreated []string) {
	var emptyTenants []string
	now, atStart, deleted := time.Now(), r.caughtUp.Load(), r.cluster.State().Deleted
	for _, name := range slices.Sorted(maps.Keys(r.requiredDatabases())) {
		c := health.Condition{Name: name, Tenant: r.databases.IsTenant(name), Empty: r.shared.TXLog.Last(name).IsZero(), LagUnknown: true,
			Signup: atStart != nil && (!atStart.IsRegistered(name) || atStart.Deleted[name] != deleted[name])}
		if d := r.databases.Known(name); d == nil {
			c.Err = fmt.Errorf("%s is not open yet", name)
		} else if u := d.Progress.Undecided(); u != nil {
			c.Err, c.Failed, c.Tenant = fmt.Errorf("%s: %w", name, u), true, c.Tenant && !u.Blocking
		} else if c.Tenant && r.strays.Orphaned(name) && r.roles.Session() == nil { // the cluster lacks it, so no other node is more ready
			continue
		} else if r.notCreated(d) {
			if c.Tenant {
				emptyTenants = append(emptyTenants, name)
			} else {
				notCreated = append(notCreated, name)
			}
			continue
		} else {
			s := d.Progress.Status(name, d.Path, now)
			if c.Lag, c.LagUnknown = s.Unconfirmed, s.LagUnknown; !s.State.Served() {
				c.Err, c.Failed = notServed(s), s.Error != ""
			}
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		notCreated = slices.Sorted(slices.Values(append(notCreated, emptyTenants...)))
	}
	return all, notCreated
}

// notServed returns the state of a database that the node does not serve, with its cause if that is known.
func notServed(db api.Database) error {
	if db.Error == "" {
		return fmt.Errorf("%s is %s", db.Name, db.State)
	}
	return fmt.Errorf("%s is %s: %s", db.Name, db.State, db.Error)
}

// replicaHealth returns the conditions for the /replica probe, and their judge.
func (r *readiness) replicaHealth() ([]health.Condition, *health.Judge) {
	all, notCreated := r.conditions()
	for _, name := range notCreated {
		all = append(all, health.Condition{Name: name, Err: fmt.Errorf("%s is not created yet", name)})
	}
	return r.withStrayFiles(all), &r.health
}

// withStrayFiles marks the tenants whose paths hold files that are not replicas, and adds the files that deleted
// tenants have left. Applications can read such files, although this node has no commit of them.
func (r *readiness) withStrayFiles(all []health.Condition) []health.Condition {
	for i, c := range all {
		// The first transfer of a signup creates the file before the log has a commit.
		if d := r.databases.Known(c.Name); c.Empty && d != nil && (c.Failed || !c.Signup) && !d.Missing() {
			all[i].Stray = d.Path
		}
	}
	for name, path := range r.registry.LeftBehind() {
		all = append(all, health.Condition{Name: name, Tenant: true, Empty: true, Failed: true, Stray: path,
			Err: fmt.Errorf("%s is deleted", name)})
	}
	return all
}

// notCreated reports whether, as far as this node knows, no application has created the database yet. A
// follower that knows no primary cannot tell, and returns false.
func (r *readiness) notCreated(d *database.Database) bool {
	if r.roles.Current() == cluster.RolePrimary {
		return d.Progress.NotCreated()
	}
	return r.roles.Current() == cluster.RoleFollower && r.roles.Primary() != "" && r.shared.TXLog.Last(d.Name).IsZero() &&
		!r.cluster.State().IsRegistered(d.Name)
}

// requiredDatabases returns the names of the databases that this node must serve to be ready:
//   - the cluster's databases that this node replicates
//   - any other databases that this node has opened
//   - on the primary, the locally configured databases, open or not, unless they were unregistered
func (r *readiness) requiredDatabases() map[string]bool {
	required := r.databases.ClusterDatabases()
	for _, d := range r.databases.All() {
		required[d.Name] = true
	}
	if r.roles.Current() == cluster.RolePrimary {
		for _, name := range r.databases.Names() {
			required[name] = true
		}
	}
	return required
}

// checkDeletions returns an error while this node may still have the files of a database that was deleted before
// the node started, or whose name is in use again. Other deletions do not count, because every node would otherwise
// become unready at the same moment.
func (r *readiness) checkDeletions() error {
	caughtUp := r.caughtUp.Load()
	pending := slices.DeleteFunc(r.databases.PendingDeletions(), func(name string) bool {
		return caughtUp != nil && caughtUp.Deleted[name].Compare(r.registry.Purged(name).End) <= 0 &&
			!r.cluster.State().IsRegistered(name)
	})
	if len(pending) > 0 {
		const maxNamed = 10
		if more := len(pending) - maxNamed; more > 0 {
			pending = append(pending[:maxNamed], fmt.Sprintf("and %d more", more))
		}
		return fmt.Errorf("deleted databases are not removed from this host yet: %s", strings.Join(pending, ", "))
	}
	if caughtUp == nil && !r.cfg.Witness && r.roles.Primary() != "" {
		return errors.New("the cluster state is not up to date yet")
	}
	return nil
}
