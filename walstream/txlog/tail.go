package txlog

import (
	"context"
	"maps"
	"slices"
)

// Tail syncs appended transactions and reports which databases have new durable data. It is not safe for
// concurrent use.
type Tail struct {
	log *Log
	// advanced holds the names of the changed databases that [Tail.Next] has yet to return. Names are added
	// after each fsync. It is guarded by log.mu.
	advanced map[string]struct{}
}

// Tail returns a new subscription that reports which databases have new durable data. The caller must close it.
func (l *Log) Tail() *Tail {
	t := &Tail{log: l, advanced: map[string]struct{}{}}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.tails[t] = struct{}{}
	return t
}

// Close unregisters the Tail from the log.
func (t *Tail) Close() {
	t.log.mu.Lock()
	defer t.log.mu.Unlock()
	delete(t.log.mu.tails, t)
}

// Next returns the names of the databases with data that became durable since the previous call. It blocks
// until there is at least one name, and syncs the log itself if necessary.
//
// The result can also name a database whose new data arrived during the last fsync and is not durable yet.
func (t *Tail) Next(ctx context.Context) ([]string, error) {
	for {
		appended := t.log.Notify(anyDatabase)
		names, synced := t.drain()
		if len(names) > 0 {
			return names, nil
		}
		if !synced {
			if err := t.log.Sync(ctx); err != nil {
				return nil, err
			}
			continue
		}
		select {
		case <-appended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// drain empties t's queue of changed databases and returns their sorted names. It also reports whether the
// whole log is durable, so that [Tail.Next] knows whether a sync could reveal more changes.
func (t *Tail) drain() (names []string, synced bool) {
	t.log.mu.Lock()
	defer t.log.mu.Unlock()
	names = slices.Sorted(maps.Keys(t.advanced))
	clear(t.advanced)
	return names, t.log.syncedLocked()
}
