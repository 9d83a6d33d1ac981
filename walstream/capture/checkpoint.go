package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/internal/vtime"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Limits for checkpoints and forced WAL restarts.
const (
	maxPasses   = 3                      // maximum number of consecutive checkpoints in one background run
	holdWait    = 250 * time.Millisecond // how long a forced WAL restart waits for the write lock
	longestHold = 25 * time.Millisecond  // how long to wait for another process's checkpoint while writers are blocked
	// Forcing a WAL restart blocks writers. holdShare limits that blocking to roughly 1/holdShare of the time.
	// If a successful restart blocked writers for a duration d, shortenLocked waits at least holdShare*d before
	// it forces another.
	holdShare       = 10
	checkpointRetry = 100 * time.Microsecond
	minForceBackoff = 100 * time.Millisecond // initial delay after a forced WAL restart fails
	maxForceBackoff = 10 * time.Second
	// nextPass is the delay before another checkpoint if only a few frames are left to copy. It keeps small
	// checkpoints from running back to back.
	nextPass   = 10 * time.Millisecond
	retryStuck = time.Second // delay after a checkpoint that could not copy anything, usually because of readers
)

// checkpointer runs checkpoints, one at a time.
type checkpointer struct {
	db *sqlitedb.DB

	vtime.Mutex // held while a checkpoint runs
	last        struct {
		copied uint32
		stuck  bool // readers prevented the last checkpoint from copying anything
		salt   sqlitefile.Salt
		at     time.Time
	}
}

// running reports whether a checkpoint is in progress.
func (k *checkpointer) running() bool {
	if !k.TryLock() {
		return true
	}
	k.Unlock()
	return false
}

// idleFor reports whether no checkpoint is running and the last one ended more than d ago.
func (k *checkpointer) idleFor(d time.Duration) bool {
	if !k.TryLock() {
		return false
	}
	defer k.Unlock()
	return time.Since(k.last.at) > d
}

// The due method reports whether a checkpoint should start now. The WAL must have at least threshold frames.
//
// If few frames remain to be copied, or readers blocked the previous checkpoint, a new checkpoint would achieve
// little. In those cases, some time must also have passed since the previous checkpoint.
func (k *checkpointer) due(h sqlitefile.IndexHeader, copied, threshold uint32) bool {
	if !k.TryLock() {
		return false
	}
	defer k.Unlock()
	if h.MaxFrame < threshold || copied >= h.MaxFrame {
		return false
	}
	// Wait longer if the last checkpoint could not copy anything. A long-running reader is probably in the way,
	// so an immediate retry would be wasted.
	pause := nextPass
	if k.last.stuck && k.last.salt == h.Salt && k.last.copied == copied {
		pause = retryStuck
	}
	return h.MaxFrame-copied >= threshold && pause == nextPass || time.Since(k.last.at) > pause
}

// The passes method runs up to maxPasses checkpoints in a row. It stops once the number of WAL frames left to
// copy reaches zero or stops falling. It also stops on an error, if a checkpoint cannot run, or if ctx is done.
func (k *checkpointer) passes(ctx context.Context) error {
	last := uint32(0)
	for range maxPasses {
		left, busy, err := k.pass()
		if err != nil || busy || left == 0 || last != 0 && left >= last || ctx.Err() != nil {
			return err
		}
		last = left
	}
	return nil
}

// pass runs one checkpoint and returns the number of WAL frames still to be copied to the database file. The
// busy result is true if the checkpoint could not run, because another one was running or the wal-index needs
// recovery.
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

// copyAll tries to checkpoint the whole WAL and returns the number of frames left. The caller must block
// writers.
//
// If another checkpoint is running, copyAll polls for up to longestHold. It does not queue for the checkpoint
// lock, because taking that lock needlessly can make an application's checkpoint fail.
func (k *checkpointer) copyAll(ctx context.Context) (left uint32, err error) {
	for start := time.Now(); ; time.Sleep(checkpointRetry) {
		left, busy, err := k.pass()
		if err != nil || left == 0 || !busy || ctx.Err() != nil || time.Since(start) > longestHold {
			return left, err
		}
	}
}

// forceSchedule times the next attempt to force a WAL restart. The delay grows exponentially after failures.
type forceSchedule struct {
	next  time.Time
	pause time.Duration
}

func (b *forceSchedule) ready() bool { return !time.Now().Before(b.next) }

// succeeded resets the backoff after a successful WAL restart. The argument is how long writers were
// blocked. The next attempt is delayed in proportion to that time, which limits the fraction of time that
// writers are blocked.
func (b *forceSchedule) succeeded(held time.Duration) {
	*b = forceSchedule{next: time.Now().Add(holdShare * held)}
}

func (b *forceSchedule) failed() {
	b.pause = backoff.Double(b.pause, minForceBackoff, maxForceBackoff)
	b.next = time.Now().Add(b.pause)
}

// shortenLocked keeps the WAL described by h from growing too long. If necessary, it starts a background
// checkpoint, or briefly blocks writers so that the WAL can restart. It does nothing if Config.NoCheckpoint is
// set.
func (c *Capture) shortenLocked(ctx context.Context, h sqlitefile.IndexHeader, t *filewatch.Target) error {
	if c.cfg.NoCheckpoint {
		return nil
	}
	copied := c.db.Index().Backfill()
	if c.ckpt.due(h, copied, c.cfg.CheckpointFrames) {
		c.checkpoint(ctx, t)
	}
	// Forcing a WAL restart blocks writers, so do it only when the WAL is long. Wait until background
	// checkpoints have copied most frames, to keep the interruption short. Also leave a delay between attempts.
	if h.MaxFrame < c.cfg.ForceFrames || h.MaxFrame-min(copied, h.MaxFrame) > c.cfg.ForceFrames/2 || !c.forceBackoff.ready() {
		return nil
	}
	if c.forcedSalt == h.Salt {
		// The WAL's salt is unchanged, so the last attempt to force a restart failed. Most likely a reader was
		// active, and SQLite does not restart a WAL that is being read.
		c.forcedSalt = sqlitefile.Salt{}
		c.forceBackoff.failed()
		return nil
	}
	if !c.ckpt.TryLock() {
		// A checkpoint is running. The WAL may restart on its own afterwards, so do not block writers yet.
		return nil
	}
	defer c.ckpt.Unlock()
	return c.forceRestartLocked(ctx)
}

// forceRestartLocked briefly blocks writers and checkpoints the whole WAL, so that the WAL can restart. If
// readers or writers are in the way, it gives up without an error.
//
// It ships new commits only after it has unblocked writers, because shipping can be slow.
func (c *Capture) forceRestartLocked(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, holdWait)
	defer cancel()
	lock, err := c.blockWritersLocked(wait)
	if err != nil {
		c.forceBackoff.failed()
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
	if c.forcedSalt = c.at.salt; c.pending != nil {
		c.forcedSalt = c.pending.to.salt
	}
	if restarted {
		c.forceBackoff.succeeded(held)
	} else {
		c.forceBackoff.failed()
	}
	return c.shipPendingLocked(ctx)
}

const (
	// maxIdleWALBytes is the size above which capture truncates a fully checkpointed -wal file.
	maxIdleWALBytes = 8 << 20
	// sizeCheckPolls is the minimum time between shrinkWALLocked's checks of the -wal file's size, in
	// multiples of Config.Poll.
	sizeCheckPolls = 5
)

// shrinkWALLocked tries to truncate a -wal file that a large transaction has inflated, once most of the file is
// unused. SQLite reclaims that space when the last connection closes, which never happens while lsnode has the
// database open.
func (c *Capture) shrinkWALLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if time.Since(c.lastSizeCheck) < sizeCheckPolls*c.cfg.Poll || c.cfg.NoCheckpoint ||
		sqlitefile.FrameOffset(h.MaxFrame+1, c.db.PageSize()) > maxIdleWALBytes/2 {
		return nil
	}
	c.lastSizeCheck = time.Now()
	if size, err := c.db.WALBytes(); size <= maxIdleWALBytes || err != nil {
		return err
	}
	if !c.ckpt.TryLock() {
		return nil
	}
	defer c.ckpt.Unlock()
	return c.forceRestartLocked(ctx)
}

// truncateWAL tries to restart the WAL and truncate its file, if the file is too large. It does not wait for
// readers. The caller must hold the write lock, which truncateWAL may release. All frames must be checkpointed.
func (c *Capture) truncateWAL(ctx context.Context) error {
	if size, err := c.db.WALBytes(); size <= maxIdleWALBytes || err != nil {
		return err
	}
	if err := c.db.SyncMain(); err != nil { // the process that checkpointed may not have synced the database file
		return err
	}
	w := sqlitefile.NewWriter(c.db.Files())
	if ok, err := w.TryAcquire(); err != nil || !ok {
		return err
	}
	now, cancel := context.WithCancel(ctx)
	cancel() // with a canceled context, Restart tries once and does not wait for readers
	_, err := w.Restart(now, maxIdleWALBytes)
	// This also releases the caller's write lock, which is no longer needed.
	return errors.Join(err, w.Release())
}

// restartLocked tries to let the next writer restart the WAL, and reports whether it succeeded. The caller must
// block writers, so that the WAL cannot change between these steps:
//
//  1. Read the remaining commits from the WAL into memory.
//  2. Checkpoint the whole WAL.
//  3. Switch the Capture to SQLite's read lock 0, which permits a restart.
//  4. Try to truncate an oversized -wal file.
func (c *Capture) restartLocked(ctx context.Context) (bool, error) {
	if ok, err := c.readPendingLocked(ctx); !ok || err != nil {
		return false, err
	}
	if left, err := c.ckpt.copyAll(ctx); err != nil || left > 0 {
		return false, err
	}
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	allowed, err := c.hold.allowRestart(h)
	if err == nil && allowed {
		err = c.truncateWAL(ctx)
	}
	return allowed, err
}

// readPendingLocked reads the uncaptured commits into memory and stores them in c.pending, to be shipped later.
// It returns false if they exceed Config.MemoryBytes or the wal-index header is torn. Writers must be blocked,
// and c.pending must be nil.
func (c *Capture) readPendingLocked(ctx context.Context) (bool, error) {
	if _, ok := c.db.Index().Header(); !ok {
		return false, nil // the wal-index header is torn, and SQLite cannot recover it while we hold the write lock
	}
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	if err := c.verifyFileLocked(ctx, h); err != nil {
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

// checkpoint starts a checkpoint in the background, so that shipping commits does not wait for the disk.
// [Capture.Run] does not return until the checkpoint ends.
func (c *Capture) checkpoint(ctx context.Context, t *filewatch.Target) {
	k := c.ckpt
	c.checkpoints.Go(func() {
		if !k.TryLock() { // a checkpoint is already running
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
