package role

// This file decides whether replicas are recent enough to serve a client that names no commit; see Config.MaxLag.

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
)

// NoteLease records that this node has every commit so far, if it holds the lease. A former primary's replicas count as
// current at the last such call, until its successor has confirmed them.
func (r *Roles) NoteLease() {
	if now := time.Now(); r.HoldsLease() { // in this order, because the process may pause between the two
		r.leasedAt.Store(&now)
	}
}

// Recent reports whether the local file of a database was current within Config.MaxLag.
func (r *Roles) Recent(d *database.Database) bool {
	return r.Config.MaxLag < 0 || time.Now().Before(r.recentUntil(d)) || r.hasEveryCommit()
}

// recentUntil returns when a replica becomes too old, unless the primary confirms it again.
func (r *Roles) recentUntil(d *database.Database) time.Time {
	current := d.Progress.CurrentAt()
	if leased := r.leasedAt.Load(); leased != nil && leased.After(current) {
		current = *leased
	}
	return current.Add(r.Config.MaxLag)
}

// hasEveryCommit reports whether no other node can commit.
func (r *Roles) hasEveryCommit() bool { return r.HoldsLease() || r.Cluster.SoleVoter() }

// staleRecheck is how long a [RecentSet] relies on having found an old replica.
const staleRecheck = 50 * time.Millisecond

// RecentSet applies [Roles.Recent] to several databases. It visits them only when its last result has expired, so the cost of
// a call does not grow with their number. The zero value is ready to use, and is safe for concurrent use.
type RecentSet struct {
	mu     sync.Mutex
	recent bool
	until  time.Time // when that result expires
}

// Check reports whether all databases that names returns are recent. It skips those without a usable replica, so the caller
// must first check that the node has the replicas that it needs.
func (s *RecentSet) Check(r *Roles, names func() []string) bool {
	if r.Config.MaxLag < 0 {
		return true
	}
	return s.cached(func() time.Time { return r.allRecentUntil(names()) }) || r.hasEveryCommit()
}

// cached reports whether the time that recentUntil returns is still to come. It calls that function only when necessary.
func (s *RecentSet) cached(recentUntil func() time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); !now.Before(s.until) {
		s.until = recentUntil()
		if s.recent = now.Before(s.until); !s.recent {
			s.until = now.Add(staleRecheck)
		}
	}
	return s.recent
}

// allRecentUntil returns when the first usable replica of the given databases becomes too old.
func (r *Roles) allRecentUntil(names []string) (until time.Time) {
	found := false
	for _, name := range names {
		if d := r.Databases.Known(name); d != nil && d.Progress.Readable() {
			if own := r.recentUntil(d); !found || own.Before(until) {
				until, found = own, true
			}
		}
	}
	// A restarted node lists no databases until it has found a primary, but its application can read their old files.
	if !found && r.Primary() != "" {
		return time.Now().Add(staleRecheck)
	}
	return until
}
