package capture

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Resume takes hold of the WAL and proves that it continues what was captured:
// the place that was logged with the start position is still in it, with the
// same salts and the same running checksum, and what was captured lies below it. Then Run
// may begin. Without that proof it holds nothing and returns a [*Discontinuity], or a
// [*Rewritten]: the caller calls Rebase, or gives the database's content up.
//
// It ends on any error as it began, and may be tried again.
func (c *Capture) Resume(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("resume capture of %s: %w", c.cfg.Name, err)
		}
	}()
	return c.start(ctx, false, func(h sqlitefile.IndexHeader, _ *sqlitedb.Snapshot) error {
		place := c.Place()
		if err := continues(c.db, place, h); err != nil {
			return err
		}
		c.at = pointOf(place)
		if err := c.sampleLocked(ctx, h); err != nil {
			return err
		}
		return c.captureLocked(ctx, h)
	})
}

// Rebase takes hold of the WAL without proof: it compares every page with the
// table, ships what differs as one transaction (everything, if the table is
// empty), and returns how many pages that were. Then Run may begin.
func (c *Capture) Rebase(ctx context.Context) (pages int, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("capture content of %s: %w", c.cfg.Name, err)
		}
	}()
	err = c.start(ctx, true, func(h sqlitefile.IndexHeader, s *sqlitedb.Snapshot) (err error) {
		pages, err = c.scanLocked(ctx, s, h)
		return err
	})
	return pages, err
}

// scanLocked ships what differs between a snapshot at header h and the table.
func (c *Capture) scanLocked(ctx context.Context, s *sqlitedb.Snapshot, h sqlitefile.IndexHeader) (int, error) {
	d, err := Scan(ctx, s, c.table)
	if err != nil {
		return 0, err
	}
	if d.Marked {
		return 0, ErrFenced
	}
	c.at = pointAt(h)
	if d.Empty() {
		c.reachedLocked(c.at, c.Position())
		return 0, nil
	}
	u := d.Update()
	t := walstream.Txn{Header: c.header(s.PageCount(), 1, u.Checksum(), c.at), Pages: d.Pages}
	t.Uncounted = true
	if err := c.cfg.Sink.Ship(ctx, &t); err != nil {
		return 0, fmt.Errorf("ship %s of %s: %w", t.Post, c.cfg.Name, err)
	}
	u.Commit(t.Post)
	c.reachedLocked(c.at, t.Post)
	c.countLocked(1, d.Len())
	return d.Len(), nil
}

// start takes hold of the WAL and calls begin with the header of that moment,
// and with a snapshot at it if one is wanted.
func (c *Capture) start(ctx context.Context, snapshot bool, begin beginFunc) (err error) {
	if err := c.take(ctx); err != nil {
		return err
	}
	defer c.give()
	if err := c.releaseLocked(); err != nil {
		return err
	}
	c.pending, c.suspect, c.built = nil, false, nil
	c.hold, c.ckpt = newWALHold(c.db), &checkpointer{db: c.db}
	err = c.holdLocked(ctx, snapshot, begin)
	if err == nil {
		err = c.findUnsealedLocked(ctx)
	}
	if err != nil {
		return errors.Join(err, c.releaseLocked())
	}
	c.resumed = true
	return nil
}

// findUnsealedLocked looks for frames without checksums that were there before: nobody captured
// then, or whoever did died before he had resealed them.
func (c *Capture) findUnsealedLocked(ctx context.Context) error {
	h, err := c.db.Header(ctx)
	if err == nil {
		c.unsealed, err = sqlitefile.HasUnsealed(c.db.Files(), h)
	}
	return err
}

type beginFunc func(sqlitefile.IndexHeader, *sqlitedb.Snapshot) error

// holdLocked takes hold of the WAL with writers held, calls begin with the header of
// that moment, and with a snapshot at it if one is wanted.
func (c *Capture) holdLocked(ctx context.Context, snapshot bool, begin beginFunc) (err error) {
	h, s, err := c.holdFirst(ctx, snapshot)
	if s != nil {
		defer func() { err = errors.Join(err, s.Close()) }()
	}
	if err != nil {
		return err
	}
	return begin(h, s)
}

// holdFirst takes the first read lock only when writers are held: a checkpoint that
// restarts the WAL holds them while it waits for read locks, so whoever waits for
// writers must not have any.
func (c *Capture) holdFirst(ctx context.Context,
	snapshot bool) (h sqlitefile.IndexHeader, s *sqlitedb.Snapshot, err error) {
	lock, err := c.db.LockWrite(ctx)
	if err != nil {
		return h, nil, err
	}
	h, ok := c.db.Index().Header()
	if !ok {
		// A writer died. SQLite needs the lock to make that good.
		err := errors.Join(lock.Release(), c.db.Recover(ctx))
		if err != nil {
			return h, nil, err
		}
		if lock, err = c.db.LockWrite(ctx); err != nil {
			return h, nil, err
		}
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if h, err = c.db.Header(ctx); err != nil {
		return h, nil, err
	}
	for ok := false; !ok; { // a checkpoint may have all of them for an instant
		if ok, err = c.hold.keep(); err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return h, nil, err
		}
	}
	if snapshot {
		s, err = c.db.Snapshot(ctx, true)
	}
	return h, s, err
}

// continues proves that the place is in the WAL with the header h.
func continues(db *sqlitedb.DB, p walstream.Place, h sqlitefile.IndexHeader) error {
	id, was := db.Identity(), sqlitedb.Identity{BootID: p.BootID, Device: p.Device, Inode: p.Inode}
	no := func(format string, args ...any) error {
		return &Discontinuity{What: fmt.Sprintf(format, args...), SameFile: was == id}
	}
	switch at := pointOf(p); {
	case p == walstream.Place{}:
		return no("no place in it was logged")
	case !was.SameFile(id):
		return no("the database is another file: inode %d, not %d", id.Inode, p.Inode)
	case at.salt == sqlitefile.Salt{}:
		return no("the WAL was empty, which it is after every restart of the application")
	case at.salt != h.Salt:
		return no("the WAL has restarted: salts %08x, not %08x", h.Salt, at.salt)
	case at.frame > h.MaxFrame:
		return no("the WAL has %d frames, not %d", h.MaxFrame, at.frame)
	case at.frame == 0:
		return nil
	default:
		f, err := frameHeader(db, at.frame)
		if err != nil {
			return err
		}
		if f.Salt != at.salt || f.Cksum != at.cksum || !f.IsCommit() {
			return no("frame %d is another one", at.frame)
		}
		return nil
	}
}

// Uncaptured counts the commits that lie in the WAL beyond a place; lsnode's own
// marks are none. table is that of the place, or nil if it is lost. If it can't be
// proved that the WAL continues at the place, proven is false, and the number is that
// of the commits in the WAL: there may have been more.
func Uncaptured(ctx context.Context, db *sqlitedb.DB, place walstream.Place,
	table *pagesum.Table) (commits int, proven bool, err error) {
	for range readTries {
		// A reader that finds the whole WAL copied does not keep it from restarting meanwhile.
		if commits, proven, err = uncaptured(ctx, db, place, table); !errors.Is(err, errFrames) {
			break
		}
	}
	if err != nil {
		err = fmt.Errorf("count commits of %s that were not captured: %w", db.Path(), err)
	}
	return commits, proven, err
}

// readTries is how often a WAL is read whose frames are not those of its wal-index.
const readTries = 5

func uncaptured(ctx context.Context, db *sqlitedb.DB, place walstream.Place,
	table *pagesum.Table) (commits int, proven bool, err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := conn.BeginRead(); err != nil {
		return 0, false, err
	}
	h, err := db.Header(ctx)
	if err != nil {
		return 0, false, err
	}
	from := pointOf(place)
	err = continues(db, place, h)
	switch {
	case errors.Is(err, ErrDiscontinuous):
		from = point{}
	case err != nil:
		return 0, false, err
	default:
		proven = true
	}
	before, err := page1At(db, from.frame, table)
	if err != nil {
		return 0, false, err
	}
	commits, err = countCommits(db, from.frame, h, before)
	return commits, proven, err
}

// page1At returns the checksum of page 1 after a frame of the WAL; 0 where it can't be
// told, since a checkpoint may have put a newer page into the file.
func page1At(db *sqlitedb.DB, frame uint32, table *pagesum.Table) (walstream.Checksum, error) {
	last, err := db.Index().Lookup(1, frame)
	if err != nil {
		return 0, err
	}
	if last == 0 && table != nil {
		return table.Get(1), nil
	}
	page := make([]byte, db.PageSize())
	if err := readImage(db, ref{no: 1, frame: last}, page); err != nil {
		return 0, err
	}
	if last == 0 && db.Index().Attempted() > frame {
		return 0, nil
	}
	return pagesum.Page(1, page), nil
}

// countCommits walks over the frames after one, before which page 1 had a checksum.
func countCommits(db *sqlitedb.DB, after uint32, h sqlitefile.IndexHeader, before walstream.Checksum) (int, error) {
	s, wal := commitScan{before: before}, frames{db: db}
	for frame := after + 1; frame <= h.MaxFrame; frame++ {
		raw, err := wal.get(frame, h.MaxFrame)
		if err != nil {
			return 0, err
		}
		f := sqlitefile.ParseFrameHeader(raw)
		if err := checkFrame(f, frame, h); err != nil {
			return 0, err
		}
		s.add(f, raw[sqlitefile.FrameHeaderSize:])
	}
	return s.commits, nil
}
