package status

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/nudge"
)

// Movers are the databases that have moved since that was last told. It is safe
// for concurrent use.
type Movers struct {
	wake chan struct{} // holds a token when there are some; buffered

	mu  sync.Mutex
	all []*database.Database // guarded by mu
}

// NewMovers returns none.
func NewMovers() *Movers { return &Movers{wake: make(chan struct{}, 1)} }

// Add is called for each commit.
func (m *Movers) Add(d *database.Database) {
	if d.InDirtySet.Swap(true) {
		return
	}
	m.mu.Lock()
	m.all = append(m.all, d)
	m.mu.Unlock()
	nudge.Send(m.wake)
}

// take returns those that have moved; whoever moves from now on is told anew.
func (m *Movers) take() []*database.Database {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.all
	m.all = nil
	for _, d := range all {
		d.InDirtySet.Store(false)
	}
	return all
}

// Run makes events of where databases stand, each time that they have
// moved but not more often than every commitInterval, until ctx ends.
func (m *Movers) Run(ctx context.Context, log *events.Log) error {
	told := map[*database.Database]walstream.Position{}
	tables := newTables()
	defer tables.learners.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-log.Came():
			for d := range told {
				if tables.of[d] == nil {
					tables.learn(ctx, d, nil)
				}
			}
			continue
		case <-m.wake:
		}
		if !log.Attended() {
			clear(tables.of)
		}
		begun := time.Now()
		for _, d := range m.take() {
			last := told[d]
			now, _ := d.Progress.Position()
			if now == last {
				continue
			}
			told[d] = now
			e := events.Event{
				Type: events.Commit, Database: d.Name, Epoch: uint64(now.Epoch), TXID: now.TXID.String(), Bookmark: now.Bookmark(),
				Tables: events.AnyTable,
			}
			if log.Attended() {
				e.Tables = tables.touched(ctx, d, last, now)
			}
			if !last.IsZero() {
				e.Commits = walstream.CommitsBetween(last, now)
			}
			log.Add(e)
		}
		if !backoff.Sleep(ctx, max(commitInterval, tablesShare*time.Since(begun))) {
			return nil
		}
	}
}
