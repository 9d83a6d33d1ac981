package database

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"golang.org/x/sync/errgroup"
)

// undoWait is the timeout for [Phase.unlock].
const undoWait = 5 * time.Second

// fenceConcurrency is the number of databases fenced in parallel; each waits for an fsync, and the kernel serves
// concurrent fsyncs with one disk flush.
const fenceConcurrency = 32

// Drain concurrently acquires the write lock of each database and appends the remaining commits in its WAL to
// the transaction log. It skips databases that p has locked already, and those whose commits this node is not
// currently capturing. Call it after a transition that stops writes.
func (p *Phase) Drain(ctx context.Context, all []*Database) error {
	group, ctx := errgroup.WithContext(ctx)
	p.mu.Lock()
	if p.locks == nil {
		p.locks = map[*Database]*sqlitedb.WriteLock{}
	}
	all = slices.DeleteFunc(slices.Clone(all), func(d *Database) bool { return p.locks[d] != nil })
	p.mu.Unlock()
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
			p.mu.Lock()
			defer p.mu.Unlock()
			p.locks[d] = lock
			p.drained.Add(1)
			return nil
		})
	}
	return group.Wait()
}

// Drained returns how many write locks [Phase.Drain] has acquired so far. The count never decreases.
func (p *Phase) Drained() int64 { return p.drained.Load() }

// AwaitTransactions waits until each database's open write transaction has ended, or ctx is done. It keeps no lock.
func AwaitTransactions(ctx context.Context, all []*Database) {
	var waits sync.WaitGroup
	defer waits.Wait()
	for _, d := range all {
		waits.Go(func() {
			if c := d.AwaitCapture(ctx); c != nil {
				if lock, err := c.Drain(ctx); err == nil { // Phase.Drain reports errors
					_ = lock.Release()
				}
			}
		})
	}
}

// take passes the lock of a drained database to the caller, or nil if there is none. It reports false if [Phase.Fence]
// has used that lock, so that the caller has nothing to do.
func (p *Phase) take(d *Database) (_ *sqlitedb.WriteLock, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.consumed {
		return nil, p.locks[d] == nil && !d.Replica().Fenced()
	}
	defer delete(p.locks, d)
	return p.locks[d], true
}

// Fence makes the databases read-only, durably, and each takes ownership of the lock from [Phase.Drain]. Call it after
// BeginFence or Close. After an error, some may be read-only while the others remain locked.
//
// Pass replicated=true if the next primary has every commit of these databases. Fence records that fact. Even
// after stepping down, this node can then tell an application that its commit was replicated.
func (p *Phase) Fence(ctx context.Context, replicated bool) error {
	p.mu.Lock()
	p.consumed = true
	p.mu.Unlock()
	var group errgroup.Group
	group.SetLimit(fenceConcurrency)
	failed := make([]error, 0, len(p.locks))
	intactAt := make(map[*Database]int64, len(p.locks))
	for d, lock := range p.locks {
		group.Go(func() error {
			// Check that the database's files have not been replaced on disk. Do it before FenceHeld makes the
			// database read-only. After that, another goroutine may close the files, and the check would fail.
			at := d.IntactAt()
			err := d.FenceHeld(ctx, lock)
			p.mu.Lock()
			defer p.mu.Unlock()
			intactAt[d] = at
			failed = append(failed, err)
			return err
		})
	}
	if group.Wait() != nil {
		return errors.Join(failed...)
	}
	for d := range p.locks {
		if replicated {
			d.Handover.Record(d.TXLog.Last(d.Name), intactAt[d])
		}
		d.Progress.SetState(api.StateFenced, nil)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.locks)
	return nil
}

// unlock releases the locks. If a database was already made read-only, unlock makes it writable again, provided that
// valid confirms that this node is still primary. It uses its own timeout, because a switchover's context may already
// be canceled.
func (p *Phase) unlock(valid func() bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), undoWait)
	defer cancel()
	var errs []error
	for d, lock := range p.locks {
		errs = append(errs, d.UnfenceHeld(ctx, lock, valid))
	}
	clear(p.locks)
	p.consumed = false
	return errors.Join(errs...)
}
