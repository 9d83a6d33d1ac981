package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// taskFlushTimeout limits how long FlushTasks waits for the destinations.
	taskFlushTimeout = 10 * time.Second
	// maxTaskRetryDelay is the longest pause after a failed write. It is short, because a destination that returns
	// should not hold a migration's commits for long without the record of that migration.
	maxTaskRetryDelay = 5 * time.Second
)

// taskWriter keeps the history of "lsnode once" up to date in all destinations while this node is primary. It is safe
// for concurrent use.
type taskWriter struct {
	progress notify.Notifier // notified after each write, successful or not
	replaced notify.Notifier // notified when a destination has a new disk

	mu      sync.Mutex
	newest  taskRecord
	results map[int]taskWrite // the last write to each destination, by index
}

// taskWrite is the result of writing the record with the given epoch and revision.
type taskWrite struct {
	epoch, revision uint64
	err             error
}

// currentTasks returns the record that the primary of the given epoch should store.
func (a *Archives) currentTasks(epoch walstream.Epoch) taskRecord {
	w := &a.tasks
	w.mu.Lock()
	defer w.mu.Unlock()
	if history := a.Cluster.State().TaskHistory(); history.Equal(w.newest.History) {
		w.newest.History = history // sharing the slices keeps the next comparison fast
	} else {
		w.newest = taskRecord{Revision: w.newest.Revision + 1, History: history}
	}
	r := w.newest
	r.Epoch = uint64(epoch)
	return r
}

// MaintainTaskRecords writes the history of "lsnode once" to each destination whenever it changes, until ctx is
// done. It also writes it once per term, which encrypts it to the current recipients and covers the tasks that an
// older primary ran, and before a lifecycle rule could delete it. A cluster without tasks writes nothing.
func (a *Archives) MaintainTaskRecords(ctx context.Context, term *role.Session) error {
	var all sync.WaitGroup
	for _, dest := range a.destinations {
		all.Go(func() { a.maintainTaskRecord(ctx, term, dest) })
	}
	all.Wait()
	return nil
}

func (a *Archives) maintainTaskRecord(ctx context.Context, term *role.Session, dest *destination) {
	var (
		tried uint64           // the revision of the last write; 0 if another write is due
		due   <-chan time.Time // fires when the record must be written although it is unchanged
		delay time.Duration    // the last pause after a failure; 0 after a success
	)
	for {
		changed, replaced := a.Cluster.Changed(), a.tasks.replaced.Next()
		if r := a.currentTasks(term.Epoch); r.Revision != tried && len(r.History.Tasks) > 0 {
			err := a.writeTasks(ctx, dest, r)
			if err != nil && delay == 0 && ctx.Err() == nil {
				a.Logger.Warn("cannot archive the record of lsnode once; retrying", "archive", dest.url, "error", err)
			}
			if tried = r.Revision; err != nil {
				delay = backoff.Double(delay, time.Second/4, maxTaskRetryDelay)
				due = time.After(delay)
			} else {
				delay, due = 0, time.After(max(min(dest.retention()/2, recordRefresh), time.Second))
			}
		}
		select {
		case <-changed:
		case <-replaced:
			tried = 0
		case <-due:
			tried = 0
		case <-ctx.Done():
			return
		}
	}
}

// writeTasks writes the record to one destination, and reports the result to FlushTasks.
func (a *Archives) writeTasks(ctx context.Context, dest *destination, r taskRecord) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	st, err := dest.writableStore(ctx)
	if err == nil {
		err = writeTaskRecord(ctx, st, r)
	}
	w := &a.tasks
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.results == nil {
		w.results = map[int]taskWrite{}
	}
	w.results[dest.index] = taskWrite{r.Epoch, r.Revision, err}
	w.progress.Notify()
	return err
}

// FlushTasks waits until every destination has the current history of "lsnode once", or has failed to store it. It
// returns an error if a destination lacks the history, which is then written in the background. It does nothing
// unless this node is a primary with an archive.
func (a *Archives) FlushTasks(ctx context.Context) error {
	term := a.Role.Session()
	if term == nil || term.Archiver == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, taskFlushTimeout)
	defer cancel()
	want, w := a.currentTasks(term.Epoch), &a.tasks
	var errs []error
	for _, dest := range a.destinations {
		for {
			progress := w.progress.Next()
			w.mu.Lock()
			last := w.results[dest.index]
			w.mu.Unlock()
			if last.epoch == want.Epoch && last.revision >= want.Revision {
				errs = append(errs, last.err)
				break
			}
			if ctx.Err() != nil {
				errs = append(errs, fmt.Errorf("write %s of archive %s: %w", layout.TasksKey, dest.url, ctx.Err()))
				break
			}
			select {
			case <-progress:
			case <-ctx.Done():
			}
		}
	}
	return errors.Join(errs...)
}

// readTasks finds the newest history of "lsnode once" in the destinations. It fails if it cannot read the record
// of a destination that supplies a database, because the others may lag behind and not know that database's
// migrations. It also fails if the only records are unreadable or no destination responds.
func (r *bootstrapRestore) readTasks(ctx context.Context) error {
	var errs []error
	r.tasks = taskRecord{}
	essential := false // one of errs is from a destination that supplies a database
	for _, p := range r.sources {
		var found taskRecord
		st, err := p.Open(ctx)
		if err == nil {
			found, _, err = readTaskRecord(ctx, st)
		}
		if errors.Is(err, errTaskRecordUnreadable) {
			err = fmt.Errorf("%w; to recover without it, delete that object, "+
				"but lsnode once then repeats the commands that no other destination records", err)
		}
		if err != nil {
			errs, essential = append(errs, err), essential || r.restoresFrom(p.URL)
		} else if found.compare(r.tasks) > 0 {
			r.tasks = found
		}
	}
	err := errors.Join(errs...)
	unreadable := errors.Is(err, errTaskRecordUnreadable) || errors.Is(err, layout.ErrVersion)
	if err == nil || ctx.Err() != nil || essential || len(errs) == len(r.sources) || unreadable && r.tasks.Epoch == 0 {
		return err
	}
	r.bootstrap.Logger.Warn("relying on the other destinations for the record of lsnode once", "reason", err)
	return nil
}

// restoresFrom reports whether a database is restored from the destination, or may have been by an earlier attempt.
func (r *bootstrapRestore) restoresFrom(url string) bool {
	return slices.ContainsFunc(r.planned, func(b plannedRestore) bool { return b.action == keepDownload || b.point.Store.URL() == url })
}

// taskHistory returns the history of "lsnode once" that matches the restored databases.
func (r *bootstrapRestore) taskHistory() state.TaskHistory {
	restored := map[string]state.Position{}
	for _, name := range r.names() {
		restored[name] = r.bootstrap.TXLog.Last(name)
	}
	leftOut := func(db string) bool { return slices.Contains(r.unregistered, db) || !r.deleted[db].IsZero() }
	return r.tasks.History.Restored(restored, leftOut, r.tasks.Epoch < uint64(r.epoch))
}
