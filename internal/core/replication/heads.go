package replication

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// headCache remembers how far each database has advanced on the primary. It fetches all these positions in one
// request. When a node starts following a primary, most of its databases are already up to date. Without the
// cache, each would need its own connection to find that out.
type headCache struct {
	client    *pull.Client
	databases int // how many the cluster had at the start of the term
	// writable reports whether the node accepts writes. A former primary also reports its positions, but they prove
	// nothing about this node's lag.
	writable func(context.Context) bool

	mu vtime.Mutex
	// The fetched flag means that filling the cache has been attempted, successfully or not. Guarded by mu.
	fetched bool
	// last maps each database to the last position in the primary's transaction log. It is nil if the latest
	// request for these positions failed. It is guarded by mu.
	last    map[string]walstream.Position
	askedAt time.Time // when last was requested, or zero if the node was not writable; guarded by mu
}

// The request that fills a headCache may take headsTimeout, plus headsTimeoutEach for each database. If it fails, every
// database sends its own request, and thousands of those would cost a primary that is already slow its lease.
const (
	headsTimeout     = time.Second
	headsTimeoutEach = 10 * time.Millisecond
	maxHeadsTimeout  = 10 * time.Second // new workers wait for the request
)

// get returns the last position of a database in the primary's transaction log, when it was requested, and
// whether it is known. It fills the cache on first use.
func (h *headCache) get(ctx context.Context, name string) (walstream.Position, time.Time, bool) {
	h.mu.Lock() // held during the request, so that concurrent callers share its result
	defer h.mu.Unlock()
	if !h.fetched {
		h.fetchLocked(ctx)
	}
	last, ok := h.last[name]
	return last, h.askedAt, ok
}

// refresh replaces the cached log positions with the primary's current ones. If the request fails, the cache is
// left empty.
func (h *headCache) refresh(ctx context.Context) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fetchLocked(ctx)
}

func (h *headCache) fetchLocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(headsTimeout+time.Duration(h.databases)*headsTimeoutEach, maxHeadsTimeout))
	defer cancel()
	h.askedAt = time.Now()
	writable := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, headsTimeout)
		defer cancel()
		writable <- h.writable(ctx)
	}()
	all, err := h.client.Heads(ctx)
	if !<-writable {
		h.askedAt = time.Time{}
	}
	h.fetched, h.last = true, nil
	if err != nil {
		return
	}
	h.last = make(map[string]walstream.Position, len(all))
	for _, head := range all {
		h.last[head.Database] = head.Last
	}
}
