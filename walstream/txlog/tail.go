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

// Next returns the names of the databases that have new data in the log since the previous call. It blocks
// until there is at least one name, and syncs the log itself if necessary.
//
// A name is reported after an fsync, so the new data is normally durable. Data that arrived during that fsync
// may not be durable yet.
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

// The drain method empties t's queue of changed databases and returns their sorted names. It also reports
// whether the whole log is durable. Databases are queued only after an fsync, so syncing a log that is not yet
// durable may queue more.
func (t *Tail) drain() (names []string, synced bool) {
	t.log.mu.Lock()
	defer t.log.mu.Unlock()
	names = slices.Sorted(maps.Keys(t.advanced))
	clear(t.advanced)
	return names, t.log.syncedLocked()
}
