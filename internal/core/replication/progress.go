package replication

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
)

// progressMeter finds the databases that a follower is catching up with. It is safe for concurrent use.
type progressMeter struct {
	mu   sync.Mutex
	last map[string]progressSample // the databases that lacked commits at the last heartbeat
}

// progressSample is a replica's count of steps, and the time at which that count was first seen.
type progressSample struct {
	steps uint64
	since time.Time
}

// observe takes the replicas that lack commits, and returns the names of those that have got further since the last call. So
// does a replica whose file the node may still be scanning or rewriting, which shows no progress.
func (m *progressMeter) observe(lacking []health.Backlog, now time.Time) (advancing []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(map[string]progressSample, len(lacking))
	for _, b := range lacking {
		sample, known := m.last[b.Name]
		moved := known && sample.steps != b.Steps
		if moved || !known {
			sample = progressSample{b.Steps, now}
		}
		if moved || now.Sub(sample.since) < b.WorkTime() {
			advancing = append(advancing, b.Name)
		}
		next[b.Name] = sample
	}
	m.last = next
	return advancing
}
