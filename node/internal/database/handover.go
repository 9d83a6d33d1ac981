package database

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"golang.org/x/sync/errgroup"
)

// handover blocks writers during a switchover or shutdown. Call [handover.Drain], then [handover.Fence]. It
// owns the write locks until every database is fenced. A caller that gives up earlier, for any reason, must
// call [handover.Undo].
type handover struct {
	mu   sync.Mutex
	held map[*Database]*sqlitedb.WriteLock // guarded by mu
}

// undoWait is the timeout for [handover.Undo].
const undoWait = 5 * time.Second

// fenceConcurrency is the number of databases fenced in parallel; each waits for an fsync.
const fenceConcurrency = 8

// NewHandover returns a handover that holds no locks yet.
func NewHandover() *handover { return &handover{held: map[*Database]*sqlitedb.WriteLock{}} }

// Drain concurrently acquires the write lock of each database and appends the remaining commits in its WAL to
// the transaction log. It skips databases whose commits this node is not currently capturing.
func (h *handover) Drain(ctx context.Context, all []*Database) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, d := range all {
		group.Go(func() error {
			c := d.AwaitCapture(ctx)
			if c == nil {
				return nil
			}
			lock, err := c.Drain(ctx)
			if err != nil {
				return err
			}
			h.mu.Lock()
			defer h.mu.Unlock()
			h.held[d] = lock
			return nil
		})
	}
	return group.Wait()
}

// Fence durably makes the databases read-only. It acts on those whose write lock [handover.Drain] acquired.
// After an error, some may be read-only while the others remain locked. Set replicated if another node has all
// their commits.
func (h *handover) Fence(ctx context.Context, replicated bool) error {
	var group errgroup.Group
	group.SetLimit(fenceConcurrency)
	failed := make([]error, 0, len(h.held))
	intactAt := make(map[*Database]int64, len(h.held))
	for d, lock := range h.held {
		group.Go(func() error {
			// Check that the open database files have not been replaced on disk. The check must come first,
			// because making the database read-only can cause the files to be closed.
			at := d.IntactAt()
			err := d.FenceHeld(ctx, lock)
			h.mu.Lock()
			defer h.mu.Unlock()
			intactAt[d] = at
			failed = append(failed, err)
			return err
		})
	}
	if group.Wait() != nil {
		return errors.Join(failed...)
	}
	for d := range h.held {
		if replicated {
			d.RecordHandover(intactAt[d])
		}
		d.Progress.SetState(api.StateFenced, nil)
	}
	clear(h.held)
	return nil
}

// Undo makes the databases writable again: it releases the write locks that Drain acquired, and reverts any
// read-only marks that Fence set. It reverts a mark only if the callback reports that this node still holds its
// lease. Undo uses its own timeout, since the handover's context may already be canceled. After an error, a
// database may remain unwritable, so the term must end.
func (h *handover) Undo(valid func() bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), undoWait)
	defer cancel()
	var errs []error
	for d, lock := range h.held {
		errs = append(errs, d.UnfenceHeld(ctx, lock, valid))
	}
	clear(h.held)
	return errors.Join(errs...)
}
