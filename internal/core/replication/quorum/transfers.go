package quorum

import (
	"maps"
	"sync"
	"time"
)

// ProgressWindow is how long a sign of progress shows that a transfer advances.
const ProgressWindow = 10 * time.Second

// Transfers holds the primary's evidence that other nodes are storing the commits that they lack. A large commit changes no
// position until it has arrived completely, so positions cannot tell a slow transfer from a stalled one. The zero value is
// ready to use. It is safe for concurrent use.
type Transfers struct {
	mu    sync.Mutex
	nodes map[string]*nodeTransfers
}

type nodeTransfers struct {
	reported time.Time
	moved    map[string]time.Time // by database
}

// Report records a sign of life from a node, and the databases whose transfer to it has just advanced.
func (t *Transfers) Report(node string, advancing []string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[node]
	if n == nil {
		if t.nodes == nil {
			t.nodes = map[string]*nodeTransfers{}
		}
		n = &nodeTransfers{moved: map[string]time.Time{}}
		t.nodes[node] = n
	}
	maps.DeleteFunc(n.moved, func(_ string, at time.Time) bool { return now.Sub(at) > ProgressWindow })
	n.reported = now
	for _, db := range advancing {
		n.moved[db] = now
	}
}

// Responds reports whether a node has reported within the [ProgressWindow].
func (t *Transfers) Responds(node string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[node]
	return n != nil && now.Sub(n.reported) <= ProgressWindow
}

// Advances reports whether a database's transfer to a node has advanced within the [ProgressWindow].
func (t *Transfers) Advances(node, db string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[node]
	return n != nil && now.Sub(n.moved[db]) <= ProgressWindow
}
