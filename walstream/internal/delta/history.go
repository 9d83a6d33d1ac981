package delta

import (
	"bytes"
	"sync"

	"github.com/lsnode/lsnode/walstream"
)

const (
	// HistoryBytes limits the memory of a [History].
	HistoryBytes = 64 << 20
	// entryOverhead approximates the memory for one delta in a History, apart from its bytes.
	entryOverhead = 160
)

// History retains the newest encoded deltas of all databases. A delta cannot be computed later, because the log
// may lack the previous images of its pages. The zero value is empty. It is safe for concurrent use.
type History struct {
	mu     sync.Mutex
	deltas map[start][]byte
	order  []start // oldest first
	bytes  int
}

// start identifies a transaction. Within one primary's term, only one transaction starts at a position.
type start struct {
	database string
	position walstream.Position
}

// Add stores a copy of the delta that starts at the given position, and drops the oldest ones beyond the limit.
func (h *History) Add(database string, after walstream.Position, encoded []byte) {
	key, encoded := start{database, after}, bytes.Clone(encoded)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.deltas == nil {
		h.deltas = map[start][]byte{}
	}
	h.bytes += entryOverhead + cap(encoded) - cap(h.deltas[key])
	h.deltas[key], h.order = encoded, append(h.order, key)
	for ; h.bytes > HistoryBytes; h.order = h.order[1:] {
		h.bytes -= entryOverhead + cap(h.deltas[h.order[0]])
		delete(h.deltas, h.order[0])
	}
}

// After returns the delta that starts at the given position, or nil. The caller must not modify it.
func (h *History) After(database string, after walstream.Position) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.deltas[start{database, after}]
}
