package txlog

import (
	"context"
	"maps"
	"slices"
)

// Tail syncs appended transactions and reports which databases have new durable data. It is not safe for
// concurrent use.
type Tail struct {
	log      *Log
	advanced map[string]struct{} // databases for the Next method to report; filled after each fsync; guarded by log.mu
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

// Next returns the names of the databases with data that became durable since the previous call, or since the
// Tail was created. The result can also name a database whose new data arrived during the last fsync and is not
// durable yet.
//
// Next blocks until there is at least one name, and meanwhile syncs any unsynced appends itself. It returns an
// error if ctx is done or [Log.Sync] fails.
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

// drain returns and clears the names of the databases that Next has yet to report. synced reports whether
// everything appended to the log is durable.
func (t *Tail) drain() (names []string, synced bool) {
	t.log.mu.Lock()
	defer t.log.mu.Unlock()
	names = slices.Sorted(maps.Keys(t.advanced))
	clear(t.advanced)
	return names, t.log.syncedLocked()
}
