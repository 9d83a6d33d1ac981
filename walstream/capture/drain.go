package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Drain blocks writers, ships the remaining commits, and returns the write lock. While that lock is held,
// [Capture.Position] returns the position of the database's last commit. The caller must release the lock, or
// pass it on to fence the database, which makes it read-only. Drain waits for an open write transaction until
// ctx is done. On error it does not hold the write lock.
func (c *Capture) Drain(ctx context.Context) (_ *sqlitedb.WriteLock, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("drain %s: %w", c.cfg.Name, err)
		}
	}()
	if err := c.acquire(ctx); err != nil {
		return nil, err
	}
	defer c.release()
	// Capture most commits before blocking writers.
	if _, err := c.stepLocked(ctx); err != nil {
		return nil, err
	}
	lock, err := c.blockWritersLocked(ctx)
	if err != nil {
		return nil, err
	}
	if _, ok := c.db.Index().Header(); !ok {
		err = sqlitedb.ErrTornIndex
	} else if _, err = c.stepLocked(ctx); err == nil {
		err = c.resealLocked()
	}
	if err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	return lock, nil
}

// Snapshot opens a snapshot of the database and returns it with its position and a copy of its page checksums.
// All commits up to that position have been shipped when it returns, and capture continues. The caller must
// close the snapshot, which can keep the WAL from restarting while it is open.
func (c *Capture) Snapshot(ctx context.Context) (*sqlitedb.Snapshot, walstream.Position, *pagesum.Table, error) {
	fail := func(err error) (*sqlitedb.Snapshot, walstream.Position, *pagesum.Table, error) {
		return nil, walstream.Position{}, nil, fmt.Errorf("snapshot %s: %w", c.cfg.Name, err)
	}
	if err := c.acquire(ctx); err != nil {
		return fail(err)
	}
	defer c.release()
	// Ship the backlog first, because an open snapshot limits checkpoints.
	if _, err := c.stepLocked(ctx); err != nil {
		return fail(err)
	}
	s, err := c.db.Snapshot(ctx, false)
	if err != nil {
		return fail(err)
	}
	if err := c.captureLocked(ctx, s.Header()); err != nil {
		return fail(errors.Join(err, s.Close()))
	}
	return s, c.Position(), c.table.Clone(), nil
}

// blockWritersLocked acquires SQLite's write lock. The caller holds c.sem.
//
// While it waits, it keeps polling the WAL to avoid a deadlock. An application's checkpoint may hold the write
// lock and wait for the Capture's read lock. A poll reads the new commits, so that the Capture can give up that
// read lock.
func (c *Capture) blockWritersLocked(ctx context.Context) (*sqlitedb.WriteLock, error) {
	type result struct {
		lock *sqlitedb.WriteLock
		err  error
	}
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	got := make(chan result, 1)
	go func() {
		lock, err := c.db.LockWrite(wait)
		got <- result{lock, err}
	}()
	tick := time.NewTicker(c.cfg.Interval)
	defer tick.Stop()
	for {
		select {
		case r := <-got:
			return r.lock, r.err
		case <-tick.C:
		}
		if _, err := c.pollLocked(ctx); err != nil {
			cancel()
			if r := <-got; r.lock != nil {
				err = errors.Join(err, r.lock.Release())
			}
			return nil, err
		}
	}
}

// Flush ships everything committed before the call and returns the resulting position.
//
// It normally does not wait for writers, but two repairs need the write lock. One rebuilds an inconsistent
// wal-index. The other adds the checksums that some SQLite versions omit from committed WAL frames. Without
// those checksums, the commits would be lost in a power failure.
func (c *Capture) Flush(ctx context.Context) (walstream.Position, error) {
	if err := c.acquire(ctx); err != nil {
		return walstream.Position{}, fmt.Errorf("flush %s: %w", c.cfg.Name, err)
	}
	defer c.release()
	_, err := c.stepLocked(ctx)
	if errors.Is(err, sqlitedb.ErrTornIndex) {
		if err = c.db.Recover(ctx); err == nil {
			_, err = c.stepLocked(ctx)
		}
	}
	if err == nil && c.unsealed {
		err = c.waitAndResealLocked(ctx)
	}
	if err == nil && !c.tableMatchesLocked() {
		err = fmt.Errorf("%w: the page checksums do not add up to the checksum of %s", ErrDiscontinuous, c.Position())
	}
	if err != nil {
		return walstream.Position{}, fmt.Errorf("flush %s: %w", c.cfg.Name, err)
	}
	return c.Position(), nil
}

// waitAndResealLocked waits for the write lock and then adds missing checksums to committed WAL frames. A bug
// in SQLite up to 3.49 can omit them after a partial rollback.
func (c *Capture) waitAndResealLocked(ctx context.Context) error {
	if err := c.tryResealLocked(ctx, true); err != nil || !c.unsealed {
		return err
	}
	// A long reader must not block a sync, although taking the write lock can fail a transaction that has read.
	lock, err := c.blockWritersLocked(ctx)
	if err != nil {
		return fmt.Errorf("acquire the write lock before adding WAL checksums that SQLite omitted: %w", err)
	}
	return errors.Join(c.resealLocked(), lock.Release())
}
