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

// handover is what a switchover, or a stop, keeps writers out with: [handover.Drain], then
// [handover.Fence]. It owns that until all is closed. Whoever gives up before calls
// [handover.Undo], whatever has failed.
type handover struct {
	mu   sync.Mutex
	held map[*Database]*sqlitedb.WriteLock // guarded by mu
}

// undoWait bounds how long it takes to let writers in again.
const undoWait = 5 * time.Second

// fenceAtOnce is how many databases are closed at a time: each waits for the disk.
const fenceAtOnce = 8

// NewHandover returns one that keeps nobody out yet.
func NewHandover() *handover { return &handover{held: map[*Database]*sqlitedb.WriteLock{}} }

// Drain keeps writers out of all databases at the same time and captures the
// rest of each.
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

// Fence closes all databases to writers, durably. After an error some may be closed, and nobody
// can write to the others either. spread says that another node has everything too.
func (h *handover) Fence(ctx context.Context, spread bool) error {
	var group errgroup.Group
	group.SetLimit(fenceAtOnce)
	failed := make([]error, 0, len(h.held))
	for d, lock := range h.held {
		group.Go(func() error {
			err := d.FenceHeld(ctx, lock)
			h.mu.Lock()
			defer h.mu.Unlock()
			failed = append(failed, err)
			return err
		})
	}
	if group.Wait() != nil {
		return errors.Join(failed...)
	}
	for d := range h.held {
		if spread {
			d.RecordHandover()
		}
		d.Progress.SetState(api.StateFenced, nil)
	}
	clear(h.held)
	return nil
}

// Undo lets writers in again wherever they are kept out, if this node may write still, as valid
// says. It doesn't depend on what has ended the handover. After an error nobody can write to
// some database, and the term has to end.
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
