// Package health judges a node by the conditions of its databases. /readyz, /replica and the problem that a read
// replica announces all use it, so that one tenant's trouble or a signup takes a node out of service in none of them.
//
// It also turns a node's view of the cluster into advice; see [Situation].
//
// # Time limits for stalled replication
//
// A follower that is behind reports a problem after 15 s without progress. Three situations get more than 15 s:
//
//   - A host that scans, creates or rewrites a database file gets one more second per 5 MB, because that work shows
//     no progress.
//   - A host gets a minute if no commit is known to be missing, but the primary has not confirmed that the host is up
//     to date. A busy disk delays those confirmations.
//   - A database gets five more minutes while others on its host are behind and make progress, because they share the
//     link. Databases that wait their turn to be copied, as in a join, have no limit while that queue moves.
package health

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Condition is the state of one database on this node.
type Condition struct {
	Name   string
	Tenant bool  // it belongs to the watched directory, and is not configured individually
	Err    error // why the node does not serve the database, or nil if it does
	Failed bool  // an attempt to serve it has failed, so waiting may not help
	Empty  bool  // the node has no commit of it yet
	Signup bool  // it was created while the node was running
	// Stray is the path of a file that applications can read as this database, but that is not its replica.
	Stray string

	Lag        time.Duration // time since the replica was last known to be current
	LagUnknown bool
}

// Judge decides whether a node serves enough databases. The zero value is ready to use, and safe for concurrent use.
type Judge struct{ started atomic.Bool }

// Serving returns nil if the node serves enough databases, and otherwise the errors of the missing ones. A database
// that is not a tenant is always required.
//
// After a start, Serving waits until every tenant is served or has failed, so that a rolling upgrade does not proceed
// too early. From then on, it only requires that at least half are served, not counting empty ones. If more are not,
// the cause is probably the node.
func (j *Judge) Serving(all []Condition) error {
	var (
		required, tenants        []error
		served, others, unserved int
		pending                  bool
	)
	for _, c := range all {
		switch {
		case c.Err == nil && c.Tenant:
			served++
		case c.Err == nil:
			others = 1
		case !c.Tenant:
			required = append(required, c.Err)
		default:
			tenants, pending = append(tenants, c.Err), pending || !c.Failed
			if !c.Empty {
				unserved++
			}
		}
	}
	if served += others; served == 0 || served < unserved || pending && !j.started.Load() {
		return errors.Join(append(required, tenants...)...)
	}
	j.started.Store(true)
	return errors.Join(required...)
}

// ErrLagUnknown is wrapped by the result of [Current] if no database is known to lag, but one may.
var ErrLagUnknown = errors.New("not known yet")

// Current returns an error unless every replica was current within maxLag. That includes tenants that are not served,
// because applications still read their old rows. It excludes tenants without a file, and signups until their first
// heartbeat.
func Current(all []Condition, maxLag time.Duration) (unknown error) {
	for _, c := range all {
		switch {
		case c.Stray != "":
			return fmt.Errorf("%s is not a replica of database %s, and may have old rows; move it away", c.Stray, c.Name)
		case c.Tenant && (c.Empty || c.Signup && c.LagUnknown):
		case c.Lag > maxLag:
			return fmt.Errorf("database %s lags by %s, more than %s", c.Name, c.Lag.Round(time.Millisecond), maxLag)
		case c.LagUnknown && unknown == nil:
			unknown = fmt.Errorf("the lag of database %s is %w", c.Name, ErrLagUnknown)
		}
	}
	return unknown
}

// Source returns the current conditions of a node's databases, and their judge.
type Source func() ([]Condition, *Judge)
