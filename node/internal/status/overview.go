// Package status gathers what the nodes of a cluster say of themselves, for the page that shows all.
package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream/nudge"
)

// New returns overviews of which nothing was gathered yet.
func NewOverviews(r *role.Roles, a *archiving.Archives) *Overviews {
	return &Overviews{Roles: r, archives: a, wanted: make(chan struct{}, 1)}
}

const (
	// overviewWait bounds how long a node is waited for that does not answer.
	overviewWait = time.Second
	// overviewFresh is for how long an answer serves everybody who asks.
	overviewFresh = 400 * time.Millisecond
	// restorableFresh is how long it takes until the archive is listed again, while
	// somebody looks, restorableSoon if nothing was there.
	restorableFresh = time.Minute
	restorableSoon  = 5 * time.Second
	// lagStep is between two values of a node's lag, lagKept how many are kept.
	lagStep = time.Second
	lagKept = 300
)

// lags is a node's lag over the last minutes. It is safe for concurrent use.
type lags struct {
	mu     sync.Mutex
	values []float64 // milliseconds, the newest last; guarded by mu
}

func (l *lags) add(ms float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.values = append(l.values, ms)
	l.values = l.values[max(0, len(l.values)-lagKept):]
}

func (l *lags) all() []float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.values)
}

// worstLag returns the longest lag of databases in milliseconds, negative if none
// of them follows.
func worstLag(databases []*database.Database, now time.Time) float64 {
	worst := -1.0
	for _, d := range databases {
		worst = max(worst, d.Progress.LagMillis(now))
	}
	return worst
}

// KeepLag notes this node's lag every lagStep, until ctx ends.
func (o *Overviews) KeepLag(ctx context.Context) error {
	for backoff.SleepAligned(ctx, lagStep) {
		o.lags.add(worstLag(o.Databases.All(), time.Now()))
	}
	return nil
}

// own is what this node says of itself.
func (o *Overviews) own() api.NodeOverview {
	return api.NodeOverview{
		Name: o.Config.Name, Role: o.Roles.Reported(), Databases: o.Databases.Status(time.Now()),
		Lag: api.Lag{StepMS: int(lagStep.Milliseconds()), MS: o.lags.all()},
	}
}

// Answer implements [replication.MethodOverview].
func (o *Overviews) Answer(context.Context, string, []byte) (any, error) {
	return o.own(), nil
}

// Overviews is what was gathered last. It is safe for concurrent use.
type Overviews struct {
	*role.Roles
	archives *archiving.Archives

	lags lags

	gathering sync.Mutex // held while it is gathered, so that many who look ask once
	at        time.Time  // guarded by gathering
	nodes     []api.NodeOverview

	mu         sync.Mutex
	restorable []api.Restorable // guarded by mu
	wanted     chan struct{}    // holds a token when somebody has looked
}

// Overview returns what all nodes say, beside what this one knows.
func (o *Overviews) Overview(ctx context.Context, status func(context.Context) api.Status) api.Overview {
	nudge.Send(o.wanted)
	o.gathering.Lock()
	if time.Since(o.at) > overviewFresh {
		o.nodes, o.at = o.gather(context.WithoutCancel(ctx)), time.Now()
	}
	nodes := slices.Clone(o.nodes)
	o.gathering.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	return api.Overview{Status: status(ctx), Nodes: nodes, Restorable: slices.Clone(o.restorable)}
}

// gather asks all nodes that seem to be alive. Those that don't answer
// are left out.
func (o *Overviews) gather(ctx context.Context) []api.NodeOverview {
	ctx, cancel := context.WithTimeout(ctx, overviewWait)
	defer cancel()
	members := o.Cluster.State().Members()
	answers := make([]*api.NodeOverview, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		if m.ID == o.Cluster.Self() || !o.Cluster.Alive(m.ID) {
			continue
		}
		calls.Go(func() {
			var answer api.NodeOverview
			if err := o.Cluster.Call(ctx, m.ID, replication.MethodOverview, struct{}{}, &answer); err != nil {
				o.Shared.Logger.Debug("ask a node what it says of itself", "node", m.Name, "error", err)
				return
			}
			answer.Name = m.Name // whatever it says
			answers[i] = &answer
		})
	}
	calls.Wait()
	all := []api.NodeOverview{o.own()}
	for _, a := range answers {
		if a != nil {
			all = append(all, *a)
		}
	}
	return all
}

// KeepRestorable lists the archive now and then while somebody looks at what can
// be restored, until ctx ends.
func (o *Overviews) KeepRestorable(ctx context.Context) error {
	for o.Config.Archive != "" {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wanted:
		}
		now := o.archives.Restorable(ctx)
		o.mu.Lock()
		o.restorable = now
		o.mu.Unlock()
		again := restorableFresh
		if slices.ContainsFunc(now, func(r api.Restorable) bool { return r.To.IsZero() }) {
			again = restorableSoon
		}
		if !backoff.Sleep(ctx, again) {
			return nil
		}
	}
	return nil
}
