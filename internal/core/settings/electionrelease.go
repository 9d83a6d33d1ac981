package settings

import (
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/promote"
)

// releaseRanking holds the latest comparison of the members' releases. Every node retains it, because an election needs it
// when there is no primary.
type releaseRanking struct {
	latest atomic.Pointer[timedComparison]
}

type timedComparison struct {
	promote.Comparison
	at time.Time
}

// note records a comparison. It is nil in the response of a primary that makes none.
func (r *releaseRanking) note(c *promote.Comparison) {
	if c == nil {
		r.latest.Store(nil)
		return
	}
	r.latest.Store(&timedComparison{*c, time.Now()})
}

// compareReleases makes and records this primary's comparison. A release that keeps crashing is no reason to prefer a host.
func (e *Exchange) compareReleases() *promote.Comparison {
	c := new(promote.Comparison)
	if !e.ReleaseFails() {
		c.Primary, c.Avoided = e.ownRelease(), WithOtherRelease(e.Members(), e.roles.Cluster.Self())
	}
	if e.roles.Session() != nil {
		e.ranking.note(c)
	}
	return c
}

// ownRelease returns the digest by which this node's release is compared, or "" if it has no --exec-dir.
func (e *Exchange) ownRelease() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.own.Digests["exec-dir"]
}

// OtherRelease returns the IDs of the members that this primary avoids in a planned handover because of their release.
func (e *Exchange) OtherRelease() []string { return e.compareReleases().Avoided }

// Release returns the facts by which an election ranks the voters' releases.
func (e *Exchange) Release() promote.Release {
	r := promote.Release{Own: e.ownRelease()}
	if latest := e.ranking.latest.Load(); latest != nil {
		r.Compared, r.Age = &latest.Comparison, time.Since(latest.at)
	}
	return r
}
