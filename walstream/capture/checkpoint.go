package capture

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Bounds of keeping the WAL short.
const (
	passes      = 3                      // checkpoints in a row, as long as each leaves less
	holdWait    = 250 * time.Millisecond // how long to wait for writers before holding them
	longestHold = 25 * time.Millisecond  // how long to wait for another checkpoint while holding them
	holdShare   = 10                     // writers are held for one part in so many, at most
	lookAgain   = 100 * time.Microsecond
	forceFirst  = 100 * time.Millisecond // pause after a forced restart that did not succeed
	forceLast   = 10 * time.Second
	nextPass    = 10 * time.Millisecond // pause between checkpoints that leave little
	retryStuck  = time.Second           // pause after one that others kept from copying
)

// checkpointer runs checkpoints, one at a time.
type checkpointer struct {
	db *sqlitedb.DB

	sync.Mutex // held while a checkpoint runs
	last       struct {
		copied uint32
		stuck  bool // readers kept it from copying anything
		salt   sqlitefile.Salt
		at     time.Time
	}
}

// running tells whether one runs.
func (k *checkpointer) running() bool {
	if !k.TryLock() {
		return true
	}
	k.Unlock()
	return false
}

// idleFor tells whether none runs, and none has for so long.
func (k *checkpointer) idleFor(d time.Duration) bool {
	if !k.TryLock() {
		return false
	}
	defer k.Unlock()
	return time.Since(k.last.at) > d
}

// due tells whether a checkpoint is wanted: the WAL is long, and there is
// something that can be copied. It is false while one runs.
func (k *checkpointer) due(h sqlitefile.IndexHeader, copied, threshold uint32) bool {
	if !k.TryLock() {
		return false
	}
	defer k.Unlock()
	if h.MaxFrame < threshold || copied >= h.MaxFrame {
		return false
	}
	// If the last one could not copy anything (a reader of others stays), another one
	// at once can't either.
	pause := nextPass
	if k.last.stuck && k.last.salt == h.Salt && k.last.copied == copied {
		pause = retryStuck
	}
	return h.MaxFrame-copied >= threshold && pause == nextPass || time.Since(k.last.at) > pause
}

// passes copies what can be copied.
func (k *checkpointer) passes(ctx context.Context) error {
	last := uint32(0)
	for range passes {
		left, busy, err := k.pass()
		if err != nil || busy || left == 0 || last != 0 && left >= last || ctx.Err() != nil {
			return err
		}
		last = left
	}
	return nil
}

// pass runs one checkpoint, and tells how many frames are left. busy tells that another
// one runs.
func (k *checkpointer) pass() (left uint32, busy bool, err error) {
	before := k.db.Index().Backfill()
	ran, err := k.db.Checkpoint(sqlitefile.AllFrames)
	if err != nil {
		return 0, false, err
	}
	h, _ := k.db.Index().Header()
	copied := k.db.Index().Backfill()
	k.last.copied, k.last.stuck, k.last.salt, k.last.at = copied, ran && copied == before && copied < h.MaxFrame, h.Salt,
		time.Now()
	return h.MaxFrame - min(copied, h.MaxFrame), !ran, nil
}

// copyAll is called with writers held, so that checkpoints of applications come
// to an end. It waits for the one that runs by looking, since whoever held the
// checkpoint lock for a moment would make an application's checkpoint fail.
func (k *checkpointer) copyAll(ctx context.Context) (left uint32, err error) {
	for start := time.Now(); ; time.Sleep(lookAgain) {
		left, busy, err := k.pass()
		if err != nil || left == 0 || !busy || ctx.Err() != nil || time.Since(start) > longestHold {
			return left, err
		}
	}
}

// backoff is the pause between tries that do not succeed.
type backoff struct {
	next  time.Time
	pause time.Duration
}

func (b *backoff) ready() bool { return !time.Now().Before(b.next) }

// succeeded bounds the share of the time for which writers are held.
func (b *backoff) succeeded(held time.Duration) { *b = backoff{next: time.Now().Add(holdShare * held)} }

func (b *backoff) failed() {
	b.pause = min(max(2*b.pause, forceFirst), forceLast)
	b.next = time.Now().Add(b.pause)
}

// shortenLocked keeps the WAL short after a step that saw h.
func (c *Capture) shortenLocked(ctx context.Context, h sqlitefile.IndexHeader, t *filewatch.Target) error {
	if c.cfg.NoCheckpoint {
		return nil
	}
	copied := c.db.Index().Backfill()
	if c.ckpt.due(h, copied, c.cfg.CheckpointFrames) {
		c.checkpoint(ctx, t)
	}
	// If much is not copied, a checkpoint comes first; if that does not help, a
	// reader of somebody else is in the way, and holding writers would be no use.
	if h.MaxFrame < c.cfg.ForceFrames || h.MaxFrame-min(copied, h.MaxFrame) > c.cfg.ForceFrames/2 || !c.forcing.ready() {
		return nil
	}
	if c.forced == h.Salt {
		// The last time did not help: somebody's read was on a mark when the next
		// writer came.
		c.forced = sqlitefile.Salt{}
		c.forcing.failed()
		return nil
	}
	if !c.ckpt.TryLock() {
		return nil // a checkpoint runs: perhaps it is enough
	}
	defer c.ckpt.Unlock()
	return c.forceLocked(ctx)
}

// forceLocked makes a moment with nothing left to copy, so that the WAL can
// restart. Most was copied before, without any lock; only the last few frames
// are copied, and synced, while writers are held. What was captured meanwhile is
// kept in memory and shipped afterwards: the Sink may block.
func (c *Capture) forceLocked(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, holdWait)
	defer cancel()
	lock, err := c.holdWritersLocked(wait)
	if err != nil {
		c.forcing.failed()
		if wait.Err() != nil {
			return ctx.Err()
		}
		return err
	}
	start := time.Now()
	restarted, err := c.restartLocked(ctx)
	err = errors.Join(err, lock.Release())
	held := time.Since(start)
	c.noteHold(held)
	if err != nil {
		return err
	}
	if c.forced = c.at.salt; c.pending != nil {
		c.forced = c.pending.to.salt
	}
	if restarted {
		c.forcing.succeeded(held)
	} else {
		c.forcing.failed()
	}
	return c.shipPendingLocked(ctx)
}

const (
	// keepWAL is how long in bytes a WAL may stay of which everything is copied.
	keepWAL = 8 << 20
	// cutPolls is after how many polls' time it is looked whether one is longer.
	cutPolls = 5
)

// cutLocked gives the room of a WAL back that was made long by one transaction, as SQLite does
// when the last connection ends: here ours stays.
func (c *Capture) cutLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if time.Since(c.cut) < cutPolls*c.cfg.Poll || c.cfg.NoCheckpoint ||
		sqlitefile.FrameOffset(h.MaxFrame+1, c.db.PageSize()) > keepWAL/2 {
		return nil
	}
	c.cut = time.Now()
	if size, err := c.db.WALBytes(); size <= keepWAL || err != nil {
		return err
	}
	if !c.ckpt.TryLock() {
		return nil
	}
	defer c.ckpt.Unlock()
	return c.forceLocked(ctx)
}

// cutHeld makes the WAL an empty one, with the writers held and nothing left to copy.
func (c *Capture) cutHeld(ctx context.Context) error {
	if size, err := c.db.WALBytes(); size <= keepWAL || err != nil {
		return err
	}
	if err := c.db.SyncMain(); err != nil { // who has copied it may not have
		return err
	}
	w := sqlitefile.NewWriter(c.db.Files())
	if ok, err := w.TryAcquire(); err != nil || !ok {
		return err
	}
	now, cancel := context.WithCancel(ctx)
	cancel() // one try
	_, err := w.Restart(now, keepWAL)
	return errors.Join(err, w.Release()) // writers go on: whoever holds them was about to let them
}

// restartLocked is called with writers held. It captures the rest into memory, copies
// it (no reset of the WAL can race with that), and moves to lock 0: the next writer
// restarts the WAL.
func (c *Capture) restartLocked(ctx context.Context) (bool, error) {
	if ok, err := c.detachLocked(ctx); !ok || err != nil {
		return false, err
	}
	if left, err := c.ckpt.copyAll(ctx); err != nil || left > 0 {
		return false, err
	}
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	loose, err := c.hold.letRestart(h)
	if err == nil && loose {
		err = c.cutHeld(ctx)
	}
	return loose, err
}

// detachLocked is called with writers held, and nothing pending. It reads what
// is not captured into memory, as pending. It returns false if that is too much for
// memory.
func (c *Capture) detachLocked(ctx context.Context) (bool, error) {
	if _, ok := c.db.Index().Header(); !ok {
		return false, nil // torn: SQLite must recover it, for which it needs the lock
	}
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	if err := c.intactLocked(ctx, h); err != nil {
		return false, err
	}
	b, err := c.readLocked(h)
	if err != nil || !b.inMemory {
		return false, err
	}
	c.unsealed = c.unsealed || b.unsealed
	c.pending = b
	return true, nil
}

func (c *Capture) noteHold(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.Forced++
	c.mu.stats.Held += d
	c.mu.stats.LongestHold = max(c.mu.stats.LongestHold, d)
}

// checkpoint begins one beside the capture, since it waits for the disk. Run
// waits for it in the end.
func (c *Capture) checkpoint(ctx context.Context, t *filewatch.Target) {
	k := c.ckpt
	c.checkpoints.Go(func() {
		if !k.TryLock() { // somebody does already
			return
		}
		start := time.Now()
		err := k.passes(ctx)
		k.Unlock()
		took := time.Since(start)
		c.mu.Lock()
		c.mu.stats.Checkpoints++
		c.mu.stats.Copying += took
		c.mu.Unlock()
		if err != nil {
			c.log.Warn("checkpoint", "error", fmt.Sprint(err))
		}
		t.Wake()
	})
}
