package status

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

// DirtySet collects the databases that have new commits to announce on the node's event stream. It is safe for
// concurrent use.
type DirtySet struct {
	wake chan struct{} // signaled when a database is added; buffered

	mu  sync.Mutex
	all []*database.Database // guarded by mu
}

// NewDirtySet returns an empty set.
func NewDirtySet() *DirtySet { return &DirtySet{wake: make(chan struct{}, 1)} }

// Add marks a database as changed. It is called whenever the position that the database's readers see changes, and
// after the database has been dropped.
func (m *DirtySet) Add(d *database.Database) {
	if d.InDirtySet.Swap(true) {
		return
	}
	m.mu.Lock()
	m.all = append(m.all, d)
	m.mu.Unlock()
	notify.Signal(m.wake)
}

// drain empties the set and returns its databases. A later commit adds its database again.
func (m *DirtySet) drain() []*database.Database {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.all
	m.all = nil
	for _, d := range all {
		d.InDirtySet.Store(false)
	}
	return all
}

// Run emits a commit event with the new position of each changed database, until ctx is done. It emits at most
// one event per database in each commitInterval.
//
// Run determines the modified tables only if a client is subscribed to commit events, or was within the last
// minute. Otherwise the event says that any table may have changed (events.AnyTable).
func (m *DirtySet) Run(ctx context.Context, log *events.Log) error {
	reported := map[*database.Database]walstream.Position{}
	tables := newTableTracker()
	defer tables.builders.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-log.Came():
			for d := range reported {
				if tables.byDatabase[d] == nil {
					tables.startBuild(ctx, d, nil)
				}
			}
			continue
		case <-m.wake:
		}
		if !log.Attended() {
			clear(tables.byDatabase)
		}
		begun := time.Now()
		changed := m.drain()
		for _, d := range changed {
			last := reported[d]
			now, _ := d.Progress.Position()
			if now == last {
				continue
			}
			reported[d] = now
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
		for _, d := range changed {
			if d.Dropped.Load() {
				delete(reported, d)
				delete(tables.byDatabase, d)
			}
		}
		if !backoff.Sleep(ctx, max(commitInterval, commitSleepFactor*time.Since(begun))) {
			return nil
		}
	}
}
