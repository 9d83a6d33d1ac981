package replication

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// heads says where the logs of a primary end, asked once for all databases: most followers of
// hundreds have nothing to pull when a term begins, and each would need a connection to learn that.
type heads struct {
	client *pull.Client

	mu    sync.Mutex
	asked bool                          // guarded by mu
	last  map[string]walstream.Position // guarded by mu; nil: it did not answer
}

// headsWait bounds how long the followers wait for that: without an answer each pulls by itself,
// from whom it can.
const headsWait = time.Second

// of returns where the log of a database ended when that was asked last.
func (h *heads) of(ctx context.Context, name string) (walstream.Position, bool) {
	h.mu.Lock() // also while somebody asks: the others want to know the same
	defer h.mu.Unlock()
	if !h.asked {
		h.askLocked(ctx)
	}
	last, ok := h.last[name]
	return last, ok
}

// refresh asks the primary again where its logs end.
func (h *heads) refresh(ctx context.Context) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.askLocked(ctx)
}

func (h *heads) askLocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, headsWait)
	defer cancel()
	all, err := h.client.Heads(ctx)
	h.asked, h.last = true, nil
	if err != nil {
		return
	}
	h.last = make(map[string]walstream.Position, len(all))
	for _, head := range all {
		h.last[head.Database] = head.Last
	}
}
