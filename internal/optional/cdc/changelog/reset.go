package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// chunkBytes is how many bytes are read at a time when two versions of a database are compared page by page.
const chunkBytes = 1 << 20

// reset makes the change log start over from a new snapshot of the database. Clients get a Begin event with the
// given reason, and then all rows.
//
// To skip a transaction that cannot be processed, pass the position before that transaction. reset then waits
// for a snapshot past that position, because a follower's database file can lag behind its transaction log.
// With a zero position, any snapshot is accepted.
func (f *Feed) reset(ctx context.Context, l *store, after walstream.Position, reason string) error {
	s, err := f.snapshot(ctx, after)
	if err != nil {
		return err
	}
	f.publishState(errors.New("the private copy is being created"))
	if err := errors.Join(f.closeCopy(), durable.Remove(f.checkpointPath()), durable.Remove(f.copyPath())); err != nil {
		return errors.Join(err, s.Close())
	}
	file, err := os.OpenFile(f.copyPath(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return errors.Join(err, s.Close())
	}
	c := newPrivateCopy(file, f.cfg.Dir, int(s.PageSize), s.PageCount)
	at, when := s.Position, s.Time
	err = errors.Join(f.fill(ctx, c, s), s.Close())
	if err == nil {
		err = c.sync()
	}
	if err == nil {
		err = f.awaitCommitted(ctx, at)
	}
	var tracker *rows.Tracker
	if err == nil {
		tracker, err = rows.New(c, c.size)
	}
	if err == nil {
		err = l.rotate(at, reason)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.install(l, c, tracker, at, when)
	f.cfg.Logger.Info("resetting the change log", "database", f.cfg.Name, "at", at, "reason", reason)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.checkpoint()
}

// snapshot waits until the database is past the given position and returns a snapshot of it. It does not
// wait if that position is zero.
func (f *Feed) snapshot(ctx context.Context, after walstream.Position) (*pull.Snapshot, error) {
	for {
		s, err := f.cfg.Database.Snapshot(ctx)
		if err != nil || after.IsZero() || s.Position.Compare(after) > 0 {
			return s, err
		}
		if err := s.Close(); err != nil {
			return nil, err
		}
		if !backoff.Sleep(ctx, flushInterval) {
			return nil, ctx.Err()
		}
	}
}

// fill writes the database snapshot s into the empty copy c. To save space, it first clones the database file
// if the file system supports that. It then writes only the pages in which the clone differs from the snapshot.
func (f *Feed) fill(ctx context.Context, c *privateCopy, s *pull.Snapshot) error {
	shared := f.cfg.Database.Clone(c.file) == nil
	if !shared {
		// The attempt to clone the database file failed, but may have left partial data.
		if err := c.file.Truncate(0); err != nil {
			return err
		}
		if err := space.Check(f.cfg.Dir, int64(c.count)*int64(c.size)); err != nil {
			return fmt.Errorf("change data capture needs a private copy: %w, or start without --changes %s", err, f.cfg.Name)
		}
	}
	zeros := make([]byte, c.size)
	return compare(ctx, c, s, func(no uint32, was, now []byte) error {
		if !shared && bytes.Equal(now, zeros) {
			return nil // Leave a hole in the file, which reads as zeros.
		}
		_, err := c.file.WriteAt(now, int64(no-1)*int64(c.size))
		return err
	})
}

// compare reads two versions of a database: the snapshot s and the file c.file. It calls the callback for each
// page of the snapshot that is different in the file. It skips SQLite's lock-byte page.
func compare(ctx context.Context, c *privateCopy, s *pull.Snapshot, differs func(no uint32, was, now []byte) error) error {
	size := int(s.PageSize)
	now, was := make([]byte, max(chunkBytes, size)), make([]byte, max(chunkBytes, size))
	for first := uint32(1); first <= s.PageCount && first != 0; {
		if err := ctx.Err(); err != nil {
			return err
		}
		count := min(uint32(len(now)/size), s.PageCount-first+1)
		part := now[:int(count)*size]
		if err := s.ReadPages(first, part); err != nil {
			return err
		}
		if first == 1 {
			sqlitefile.Normalise(part)
		}
		n, _ := c.file.ReadAt(was[:len(part)], int64(first-1)*int64(size)) // treat unreadable bytes as zeros
		clear(was[n:len(part)])
		for i := range int(count) {
			a, b := was[i*size:(i+1)*size], part[i*size:(i+1)*size]
			if no := first + uint32(i); !bytes.Equal(a, b) && no != sqlitefile.LockBytePage(s.PageSize) {
				if err := differs(no, a, b); err != nil {
					return err
				}
			}
		}
		first += count
	}
	return nil
}

// catchUpByDiff updates the change log when the transactions that it needs are no longer available. It compares
// the current database with f.copy, which holds the database as of the last processed transaction. It records
// the difference as one transaction.
func (f *Feed) catchUpByDiff(ctx context.Context) error {
	// Write buffered pages to disk first, because the comparison below reads pages directly from the file.
	if err := f.flush(false); err != nil {
		return err
	}
	s, err := f.cfg.Database.Snapshot(ctx)
	if err != nil {
		return err
	}
	if int(s.PageSize) != f.copy.size {
		return errors.Join(s.Close(), f.reset(ctx, f.store, walstream.Position{}, "the database's page size changed"))
	}
	found := spool{dir: f.cfg.Dir}
	defer found.reset()
	var numbers []uint32
	err = compare(ctx, f.copy, s, func(no uint32, _, now []byte) error {
		numbers = append(numbers, no)
		_, err := found.Write(now)
		return err
	})
	txn := &walstream.Txn{Header: walstream.Header{
		Database: f.cfg.Name, Kind: walstream.KindPages, PageSize: s.PageSize, PageCount: s.PageCount, Time: s.Time,
		Pre: f.at, Post: s.Position, Uncounted: true,
	}, Pages: func(yield func(walstream.Page, error) bool) {
		for i, no := range numbers {
			b, err := found.read(int64(i)*int64(f.copy.size), f.copy.size)
			if !yield(walstream.Page{No: no, Data: b}, err) || err != nil {
				return
			}
		}
	}}
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}
	if err := f.awaitCommitted(ctx, s.Position); err != nil {
		return err
	}
	f.cfg.Logger.Info("the transaction log lacks the changes; compared all pages instead", "database", f.cfg.Name,
		"from", f.at, "to", s.Position, "pages", len(numbers))
	if err := f.ingestTxn(txn, true); err != nil {
		return f.reset(ctx, f.store, walstream.Position{}, err.Error())
	}
	// The transaction just recorded was computed by comparing two versions of the database. It is not in the
	// transaction log, so crash recovery could not replay it. Sync it to disk now.
	return f.flush(true)
}
