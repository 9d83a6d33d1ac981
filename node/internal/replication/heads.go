package replication

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// headCache caches the end of the primary's log for all databases, fetched in one request. When a term
// begins, most databases have nothing to pull, and each would otherwise need a connection of its own to
// find that out.
type headCache struct {
	client *pull.Client

	mu      sync.Mutex
	fetched bool // Set after the first request, even if it failed. Guarded by mu.
	// End of the primary's log, by database. It is nil if the request failed. Guarded by mu.
	last map[string]walstream.Position
}

// headsTimeout limits the request for the primary's log positions. Without a response, each database's
// worker pulls from any node it can reach.
const headsTimeout = time.Second

// get returns the primary's last log position of a database from the cache, and whether it is known. It
// fills the cache on first use.
func (h *headCache) get(ctx context.Context, name string) (walstream.Position, bool) {
	h.mu.Lock() // held during the request, so that concurrent callers share its result
	defer h.mu.Unlock()
	if !h.fetched {
		h.fetchLocked(ctx)
	}
	last, ok := h.last[name]
	return last, ok
}

// refresh fetches the primary's log ends again.
func (h *headCache) refresh(ctx context.Context) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fetchLocked(ctx)
}

func (h *headCache) fetchLocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, headsTimeout)
	defer cancel()
	all, err := h.client.Heads(ctx)
	h.fetched, h.last = true, nil
	if err != nil {
		return
	}
	h.last = make(map[string]walstream.Position, len(all))
	for _, head := range all {
		h.last[head.Database] = head.Last
	}
}
