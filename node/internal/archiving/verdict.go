package archiving

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
)

// Only the primary writes to the archive, so only the primary knows whether archiving works. The replicated
// state records progress, but no failures. Every other node therefore polls the primary for its verdict,
// that is, the state of each destination. A node reports "unknown" while it has no recent verdict.

// MethodVerdict is the RPC that asks the primary for the state of each archive destination.
const MethodVerdict = "node.archive"

const (
	// verdictPollInterval is how often a follower asks the primary about the health of the archive. The primary
	// caches its answer for half of this interval.
	verdictPollInterval = time.Second
	// verdictTimeout limits one request to the primary for the archive's state.
	verdictTimeout = 3 * time.Second
	// verdictTTL is how long a node trusts the archive state that the primary reported.
	verdictTTL = 10 * time.Second
	// maxVerdictErrors limits how many database errors the primary reports per destination, because there may
	// be thousands of databases.
	maxVerdictErrors = 20
)

// verdict is the state of one archive destination, as the primary sees it.
type verdict struct {
	ID     string            `json:"id"` // [fanout.ID] of the destination
	State  api.ArchiveState  `json:"state"`
	Reason string            `json:"reason,omitempty"`
	Errors map[string]string `json:"errors,omitempty"` // error text by database name
}

// The verdicts type is the primary's report on the health of all archive destinations. The follower that
// receives it fills in the unexported fields: which primary it asked, and when.
type verdicts struct {
	Places []verdict `json:"places"`

	primary state.Primary
	at      time.Time
}

// verdictCache holds the primary's last response to [MethodVerdict], so that the primary does not compute
// it again for each follower.
type verdictCache struct {
	mu   sync.Mutex
	last verdicts // guarded by mu
}

func unknown(reason string) verdict { return verdict{State: api.ArchiveUnknown, Reason: reason} }

// summarize reduces a destination's full status to the state, reason and errors that the primary sends to
// other nodes.
func summarize(p api.ArchivePlace) verdict {
	v := verdict{ID: fanout.ID(p.URL), State: p.State, Reason: p.Reason, Errors: map[string]string{}}
	for _, db := range p.Databases {
		if db.Error != "" && len(v.Errors) < maxVerdictErrors {
			v.Errors[db.Name] = db.Error
		}
	}
	return v
}

// forDestination looks up one archive destination's health in v, the primary's report. The result is "unknown"
// if v is nil, is outdated or does not cover that destination.
//
// The count parameter is the number of destinations on this node. If this node and the primary each have a
// single destination, it is assumed to be the same. Otherwise destinations are matched by URL.
func (v *verdicts) forDestination(url string, count int, primary state.Primary, now time.Time) verdict {
	if v == nil || v.primary.Node != primary.Node || v.primary.Epoch != primary.Epoch || now.Sub(v.at) > verdictTTL {
		return unknown("no recent report from the primary; run lsnode status there")
	}
	// If this node and the primary each have a single archive destination, assume that it is the same
	// destination. Do not compare the URLs, which can differ between hosts.
	if count == 1 && len(v.Places) == 1 {
		return v.Places[0]
	}
	id := fanout.ID(url)
	if i := slices.IndexFunc(v.Places, func(p verdict) bool { return p.ID == id }); i >= 0 {
		return v.Places[i]
	}
	return unknown("the primary does not archive to this destination; start all nodes with the same --archive")
}

// HandleVerdict serves [MethodVerdict].
func (a *Archives) HandleVerdict(context.Context, string, []byte) (any, error) {
	if a.Roles.Session() == nil {
		return nil, fmt.Errorf("report the state of the archive: %w", api.ErrNotPrimary)
	}
	a.verdictCache.mu.Lock()
	defer a.verdictCache.mu.Unlock()
	if now := time.Now(); now.Sub(a.verdictCache.last.at) >= verdictPollInterval/2 {
		a.verdictCache.last = verdicts{at: now}
		for _, p := range a.destinationStatus(now) {
			a.verdictCache.last.Places = append(a.verdictCache.last.Places, summarize(p))
		}
	}
	return a.verdictCache.last, nil
}

// WatchPrimary polls the primary for the state of the archive while another node is primary. It runs until
// ctx is done, and returns immediately if no archive is configured.
func (a *Archives) WatchPrimary(ctx context.Context) error {
	for len(a.destinations) > 0 {
		if primary := a.Cluster.State().Primary; primary.Node != "" && primary.Node != a.Cluster.Self() {
			a.pollVerdict(ctx, primary)
		}
		select {
		case <-aligned.After(verdictPollInterval):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// pollVerdict asks the primary once for the state of the archive. After a failure, the previous response stays
// in use until it is older than verdictTTL or the primary changes.
func (a *Archives) pollVerdict(ctx context.Context, primary state.Primary) {
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	v := verdicts{primary: primary, at: time.Now()}
	if err := a.Cluster.Call(ctx, primary.Node, MethodVerdict, struct{}{}, &v); err != nil {
		a.Shared.Logger.Debug("cannot get the state of the archive from the primary", "error", err)
		return
	}
	a.primaryVerdicts.Store(&v)
}
