package dbfile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// OpenIfExists opens the database as a primary does, converting it to WAL mode if necessary. A missing file
// is not an error. Neither is a file that cannot be replicated, such as an empty or damaged one, because it must
// not keep the other databases from having a primary. Every failure is shown in the database's status.
func (d *Database) OpenIfExists(ctx context.Context) error {
	err := ignore(d.Open(ctx, true), ErrAbsent)
	if err != nil && ctx.Err() == nil {
		d.Progress.SetState(api.StateRefused, err)
	}
	if sqlitedb.Refused(err) != "" {
		return nil
	}
	return err
}

// Flush waits until all commits so far are in the transaction log, and returns the resulting position. It
// returns [api.ErrNotServed] if this node is not reading commits from the database, or if the file was removed
// or swapped for another.
//
// A program that bypasses SQLite may also modify the file in place. Flush then retries until the primary has
// accepted or rejected the modified file, or ctx is done.
func (d *Database) Flush(ctx context.Context) (walstream.Position, error) {
	pos, file, err := d.flush(ctx)
	for errors.Is(err, capture.ErrRewritten) && ctx.Err() == nil {
		backoff.Sleep(ctx, capturePollInterval)
		pos, file, err = d.flush(ctx)
	}
	if errors.Is(err, capture.ErrNotResumed) { // capture was closed concurrently
		err = api.ErrNotServed
	}
	if err != nil {
		return pos, err
	}
	if replaced, err := file.Replaced(); replaced {
		return walstream.Position{},
			errors.Join(fmt.Errorf("%w: %s, or its -wal or -shm, was removed or replaced, "+
				"so new commits to it exist only on this node",
				api.ErrNotServed, d.Path), err)
	}
	return pos, nil
}

func (d *Database) flush(ctx context.Context) (walstream.Position, *sqlitedb.DB, error) {
	d.content.Lock()
	c, file := d.capture, d.File
	d.content.Unlock()
	if c == nil {
		return walstream.Position{}, nil, api.ErrNotServed
	}
	pos, err := c.Flush(ctx)
	return pos, file, err
}

// SyncForTrim fsyncs the database's own files, if they are open. Even with an error, it returns the position up to
// which they survive a power loss without help from the log, or zero if that is unknown.
func (d *Database) SyncForTrim(ctx context.Context) (walstream.Position, error) {
	d.content.Lock()
	defer d.content.Unlock()
	switch {
	case !d.state.isOpen():
		return walstream.Position{}, nil
	case d.replica.Fenced():
		err := d.replica.Sync(ctx)
		return d.replica.Durable(), err
	}
	last := d.TXLog.Last(d.Name)
	if err := d.File.Sync(ctx); err != nil || d.capture == nil {
		return d.replica.Durable(), err
	}
	return last, nil
}

// Await blocks until the named database's log reaches goal or ctx is done.
func (s *Shared) Await(ctx context.Context, name string, goal walstream.Position) error {
	for {
		changed := s.TXLog.Notify(name)
		last := s.TXLog.Last(name)
		if last.Compare(goal) >= 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for %s of %s: the position is %s: %w", goal, name, last, ctx.Err())
		}
	}
}
