package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Capture reads the WAL of one database, commit by commit, and ships what it
// finds. Make it with New, give it its place with Resume (or Rebase), then Run
// it; Drain, Snapshot and Position may be called meanwhile. It holds the WAL
// until Close.
type Capture struct {
	cfg   Config
	db    *sqlitedb.DB
	log   *slog.Logger
	table *pagesum.Table
	ckpt  *checkpointer

	// turn is held, as one value in the channel, by whoever looks at the WAL. It
	// guards the fields that follow.
	turn        chan struct{}
	hold        *walHold
	reader      *reader
	update      *pagesum.Update
	at          point
	resumed     bool
	pending     *batch // in memory, read and not shipped; the WAL may be gone
	unsealed    bool   // frames without checksums were captured: see reseal
	load        load
	forcing     backoff
	cut         time.Time              // when it was looked last whether the WAL is too long
	quiet       quiet                  // at the last look for who writes past SQLite
	suspect     bool                   // somebody has, and the file was not found intact since
	built       *Rewritten             // a commit rests on a wrong page: nothing more is captured
	ignored     []uint32               // pages that are wrong in the file, over which capture goes on
	forced      sqlitefile.Salt        // of the generation that was last forced to its end; zero: none
	checkpoints sync.WaitGroup         // begun by Run
	awaited     sqlitefile.IndexHeader // at which the end of a checkpoint was waited for last; the loop's own

	mu struct {
		sync.Mutex
		pos   walstream.Position
		place walstream.Place
		stats Stats
	}
}

// Stats counts what a Capture has done since New.
type Stats struct {
	Transactions uint64        // shipped
	Commits      uint64        // in them
	Pages        uint64        // in them
	Restarts     uint64        // of the WAL, seen
	Checkpoints  uint64        // run by capture
	Copying      time.Duration // that these took, in all
	Forced       uint64        // times that writers were held so that the WAL could restart
	Held         time.Duration // that they were, in all
	LongestHold  time.Duration // of them
	Rests        uint64        // times that what only a database in use needs was given back
	WALFrames    uint32        // in the WAL now
}

// New makes a Capture. Nothing is opened or held before Resume.
func New(cfg Config) (*Capture, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("capture database %s: %w", cfg.Name, err)
	}
	c := &Capture{
		cfg:    cfg,
		db:     cfg.DB,
		log:    cfg.Logger.With("database", cfg.Name),
		table:  cfg.Table,
		turn:   make(chan struct{}, 1),
		reader: newReader(cfg.DB, cfg.MemoryBytes),
		update: new(pagesum.Update),
	}
	c.mu.pos, c.mu.place = cfg.Start, cfg.Place
	return c, nil
}

// Position returns the position after the last transaction that the Sink has
// taken.
func (c *Capture) Position() walstream.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.pos
}

// Place returns where in the WAL Position is.
func (c *Capture) Place() walstream.Place {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.place
}

// Stats returns what was done so far.
func (c *Capture) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.stats
	if h, ok := c.db.Index().Header(); ok {
		s.WALFrames = h.MaxFrame
	}
	return s
}

// Close lets go of the WAL. Run must have returned; whoever else has the turn is
// waited for. What needs the WAL returns [ErrNotResumed] from then on.
func (c *Capture) Close() error {
	c.turn <- struct{}{}
	defer c.give()
	var err error
	if c.resumed {
		err = c.tryResealLocked()
	}
	return errors.Join(err, c.releaseLocked())
}

// releaseLocked lets go of the WAL.
func (c *Capture) releaseLocked() error {
	c.resumed = false
	if c.ckpt != nil {
		c.ckpt.Lock() // for good
		c.ckpt = nil
	}
	if c.hold == nil {
		return nil
	}
	h := c.hold
	c.hold = nil
	return h.close()
}

// take waits for the turn.
func (c *Capture) take(ctx context.Context) error {
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *Capture) give() { <-c.turn }

// look is what one step has seen.
type look struct {
	header    sqlitefile.IndexHeader
	copied    uint32 // frames in the database file, as far as was seen
	idle      bool   // there was no reason for a step
	captured  bool   // there were new frames
	behind    bool   // something was committed during the step: look again soon
	unsettled bool   // all is copied, and yet the WAL can't restart
}

// stepLocked captures what is committed, and then holds the WAL as is best. After an
// error nothing has moved, except that a batch in memory may be pending.
func (c *Capture) stepLocked(ctx context.Context) (look, error) {
	if !c.resumed {
		return look{}, ErrNotResumed
	}
	if err := c.shipPendingLocked(ctx); err != nil {
		return look{}, err
	}
	h, err := c.db.Header(ctx)
	if err != nil {
		return look{}, err
	}
	l := look{header: h, copied: c.db.Index().Backfill(), captured: pointAt(h) != c.at}
	if err := c.captureLocked(ctx, h); err != nil {
		return look{}, err
	}
	if l.behind, err = c.shiftLocked(h); err != nil {
		return l, err
	}
	return l, c.tryResealLocked()
}

// tryResealLocked is resealLocked if nobody writes now.
func (c *Capture) tryResealLocked() error {
	if !c.unsealed {
		return nil
	}
	lock, err := c.db.TryLockWrite()
	if lock == nil || err != nil {
		return err
	}
	return errors.Join(c.resealLocked(), lock.Release())
}

// shiftLocked takes the lock that is best after everything up to the header h was
// captured. It tells whether to look again soon.
func (c *Capture) shiftLocked(h sqlitefile.IndexHeader) (again bool, err error) {
	copied := c.db.Index().Backfill()
	// A restart changes the header first. What is copied is then of a generation of which
	// nothing was captured: only lock 0 may hold that.
	if now, ok := c.db.Index().Header(); !ok || now.Salt != h.Salt {
		return true, nil
	}
	ok := false
	if copied == h.MaxFrame {
		ok, err = c.hold.letRestart(h)
	} else {
		ok, err = c.hold.keep()
	}
	return !ok, err
}

// captureLocked ships everything up to the header h. Our read lock holds the WAL.
func (c *Capture) captureLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if err := c.intactLocked(ctx, h); err != nil {
		return err
	}
	b, err := c.readLocked(h)
	if err != nil {
		return err
	}
	c.unsealed = c.unsealed || b.unsealed
	return c.shipLocked(ctx, b)
}

// resealLocked makes good what SQLite has committed without checksums, since all of it is
// lost with the wal-index: when the host fails, or nobody has the database open. Writers are
// held.
func (c *Capture) resealLocked() error {
	if !c.unsealed {
		return nil
	}
	if err := sqlitefile.Reseal(c.db.Files()); err != nil {
		return err
	}
	if h, ok := c.db.Index().Header(); ok && h.Salt == c.at.salt && h.MaxFrame == c.at.frame {
		c.reachedLocked(pointAt(h), c.Position())
	}
	c.unsealed = false
	c.log.Info("gave commits checksums that SQLite had left out")
	return nil
}

// readLocked reads everything up to the header h, after it has seen that this
// follows what was captured.
func (c *Capture) readLocked(h sqlitefile.IndexHeader) (*batch, error) {
	if h.PageSize != 0 && h.PageSize != c.db.PageSize() {
		return nil, fmt.Errorf("%w: from %d to %d", ErrPageSize, c.db.PageSize(), h.PageSize)
	}
	if what := c.brokenLocked(h); what != "" {
		return nil, &Discontinuity{What: what, SameFile: true}
	}
	return c.reader.read(c.at, c.table.PageCount(), h)
}

// brokenLocked says why h can't follow the point that was captured, or "". By
// SQLite's locks none of this can happen, as long as they are respected.
func (c *Capture) brokenLocked(h sqlitefile.IndexHeader) string {
	switch {
	case h.Salt != c.at.salt && !c.hold.mayRestart() && c.at.frame > 0:
		return "the WAL restarted although a read lock held it"
	case h.Salt == c.at.salt && h.MaxFrame < c.at.frame:
		return fmt.Sprintf("the WAL has %d frames, of which %d were captured", h.MaxFrame, c.at.frame)
	case h.Salt == c.at.salt && h.MaxFrame == c.at.frame && h.MaxFrame > 0 && h.Cksum != c.at.cksum:
		return fmt.Sprintf("frame %d has changed", h.MaxFrame)
	}
	return ""
}

// shipLocked ships a batch and then lets table, place and position follow.
func (c *Capture) shipLocked(ctx context.Context, b *batch) error {
	if b.marked {
		return ErrFenced
	}
	if b.commits == 0 {
		c.reachedLocked(b.to, c.Position())
		return nil
	}
	if c.db.Mixed() { // asked after the commits were read: it was not so when those of earlier batches were made
		return fmt.Errorf("%w: another one has the path %s", ErrReplaced, c.db.Path())
	}
	u := c.table.Begin(b.pageCount, c.update)
	for _, r := range b.refs {
		u.Set(r.no, r.sum)
	}
	t := walstream.Txn{Header: c.header(b.pageCount, b.commits, u.Checksum(), b.to), Pages: b.pages}
	if err := c.cfg.Sink.Ship(ctx, &t); err != nil {
		return fmt.Errorf("ship %s of %s: %w", t.Post, c.cfg.Name, err)
	}
	u.Commit(t.Post)
	c.reachedLocked(b.to, t.Post)
	c.countLocked(b.commits, len(b.refs))
	return nil
}

// header returns that of the next transaction.
func (c *Capture) header(pageCount uint32, commits int, sum walstream.Checksum, to point) walstream.Header {
	pre := c.Position()
	return walstream.Header{
		Database:  c.cfg.Name,
		Kind:      walstream.KindPages,
		PageSize:  c.db.PageSize(),
		PageCount: pageCount,
		Time:      time.Now().Truncate(time.Millisecond),
		Pre:       pre,
		Post:      walstream.Position{Epoch: c.cfg.Epoch, TXID: pre.TXID + walstream.TXID(commits), Checksum: sum},
		Place:     c.db.Place(to.salt, to.frame, to.cksum),
	}
}

func pointOf(p walstream.Place) point {
	return point{sqlitefile.Salt(p.Salt), p.Frame, sqlitefile.Cksum(p.FrameCk)}
}

// reachedLocked is the one place where position and place move.
func (c *Capture) reachedLocked(to point, pos walstream.Position) {
	restarted := to.salt != c.at.salt
	c.at = to
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.pos, c.mu.place = pos, c.db.Place(to.salt, to.frame, to.cksum)
	if restarted {
		c.mu.stats.Restarts++
	}
}

func (c *Capture) countLocked(commits, pages int) {
	c.load.captured(commits, pages)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.Transactions++
	c.mu.stats.Commits += uint64(commits)
	c.mu.stats.Pages += uint64(pages)
}

// shipPendingLocked ships what was read while writers were held.
func (c *Capture) shipPendingLocked(ctx context.Context) error {
	if c.pending == nil {
		return nil
	}
	if err := c.shipLocked(ctx, c.pending); err != nil {
		return err
	}
	c.pending = nil
	return nil
}
