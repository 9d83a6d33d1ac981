package capture

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/internal/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Limits for checkpoints and forced WAL restarts.
const (
	maxPasses   = 3                     // maximum number of consecutive checkpoints in one background run
	longestHold = 25 * time.Millisecond // how long a pause waits for another process's checkpoint
	// Forcing a WAL restart blocks writers. holdShare limits that blocking to roughly 1/holdShare of the time.
	// If a successful restart blocked writers for a duration d, shortenLocked waits at least holdShare*d before
	// it forces another, unless the WAL reaches urgentFactor times Config.ForceFrames.
	holdShare       = 10
	urgentFactor    = 4
	checkpointRetry = 100 * time.Microsecond
	minForceBackoff = 10 * time.Millisecond // initial delay after a forced WAL restart fails
	maxForceBackoff = 10 * time.Second
	// nextPass is the delay before another checkpoint if only a few frames are left to copy. It keeps small
	// checkpoints from running back to back.
	nextPass   = 10 * time.Millisecond
	retryStuck = time.Second // delay after a checkpoint that could not copy anything, usually because of readers
)

// checkpointer runs checkpoints, one at a time.
type checkpointer struct {
	db *sqlitedb.DB
	// captured returns the location up to which checkpoints copy. Capture checks the pages that later frames replace.
	captured func() walstream.Place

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
	before, limit := k.db.Index().Backfill(), k.captured().Frame
	ran, err := k.db.Checkpoint(limit)
	if err != nil {
		return 0, false, err
	}
	h, _ := k.db.Index().Header()
	copied := k.db.Index().Backfill()
	k.last.copied, k.last.stuck, k.last.salt, k.last.at = copied, ran && copied == before && copied < limit, h.Salt, time.Now()
	return h.MaxFrame - min(copied, h.MaxFrame), !ran, nil
}

// copyAll tries to checkpoint the whole WAL during a pause.
//
// If another checkpoint is running, copyAll polls for up to longestHold. It does not queue for the checkpoint
// lock, because taking that lock needlessly can make an application's checkpoint fail.
func (k *checkpointer) copyAll(ctx context.Context) error {
	for start := time.Now(); ; time.Sleep(checkpointRetry) {
		left, busy, err := k.pass()
		if err != nil || left == 0 || !busy || ctx.Err() != nil || time.Since(start) > longestHold {
			return err
		}
	}
}

// forceSchedule times the next attempt to force a WAL restart. The delay grows exponentially after failures.
type forceSchedule struct {
	next  time.Time
	pause time.Duration
}

// ready reports whether an attempt is due. An urgent attempt waits only after a failure.
func (b *forceSchedule) ready(urgent bool) bool {
	return urgent && b.pause == 0 || !time.Now().Before(b.next)
}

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

// shortenLocked keeps the WAL described by h from growing too long. If necessary, it pauses transactions so that the
// WAL can restart, or starts a background checkpoint. It does nothing if Config.NoCheckpoint is set.
func (c *Capture) shortenLocked(ctx context.Context, h sqlitefile.IndexHeader, t *filewatch.Target) error {
	if c.cfg.NoCheckpoint {
		return nil
	}
	c.startWritebackLocked()
	if c.restartDueLocked(h) {
		if err := c.forceRestartLocked(ctx, false); err != nil {
			return err
		}
	}
	if now, ok := c.db.Index().Header(); ok && c.ckpt.due(now, c.db.Index().Backfill(), c.cfg.CheckpointFrames) {
		c.checkpoint(ctx, t)
	}
	return nil
}

// restartDueLocked reports whether to force a restart: a checkpoint has copied a long WAL, but commits continue it.
func (c *Capture) restartDueLocked(h sqlitefile.IndexHeader) bool {
	if h.Salt != c.forcedSalt && c.forceBackoff.pause > 0 {
		c.forceBackoff = forceSchedule{} // The readers that were in the way are gone.
	}
	copied := c.db.Index().Backfill()
	now, _ := c.db.Index().Header()
	return copied >= c.cfg.ForceFrames && now.Salt == h.Salt && now.MaxFrame > copied &&
		c.forceBackoff.ready(now.MaxFrame/urgentFactor >= c.cfg.ForceFrames)
}

// writebackBytes is how much of the WAL is passed to the disk at a time.
const writebackBytes = 512 << 10

// startWritebackLocked asks the kernel to write the captured frames to disk. That takes no lock, and leaves little
// for the fsync with which the application's next checkpoint begins.
func (c *Capture) startWritebackLocked() {
	end := sqlitefile.FrameOffset(c.at.frame+1, c.db.PageSize()) / writebackBytes * writebackBytes
	if end == 0 || end == c.writtenBack || !c.writingBack.CompareAndSwap(false, true) {
		return
	}
	c.writtenBack = end
	c.checkpoints.Go(func() {
		defer c.writingBack.Store(false)
		// This is only a hint. It does not wait for the result, so the next fsync reports any I/O error.
		_ = unix.SyncFileRange(int(c.db.Wal().Fd()), 0, end, unix.SYNC_FILE_RANGE_WRITE)
	})
}

// forceRestartLocked pauses transactions and checkpoints the whole WAL, so that the next writer restarts it. If shrink
// is true, it also empties the -wal file. If transactions or a checkpoint are in the way, it gives up without an
// error.
func (c *Capture) forceRestartLocked(ctx context.Context, shrink bool) error {
	if !c.ckpt.TryLock() {
		return nil
	}
	defer c.ckpt.Unlock()
	c.forcedSalt = c.at.salt
	p, err := c.hold.pause(ctx, true)
	if p == nil {
		c.forceBackoff.failed()
		return err
	}
	start := time.Now()
	allowed, err := c.restartLocked(ctx, p)
	if allowed && err == nil && shrink {
		err = c.truncateWAL(ctx, p)
	}
	err = errors.Join(err, p.end())
	held := min(time.Since(start), longestPause)
	c.noteHold(held)
	if allowed {
		c.forceBackoff.succeeded(held)
	} else {
		c.forceBackoff.failed()
	}
	return err
}

const (
	// maxIdleWALBytes is the size above which capture truncates a fully checkpointed -wal file.
	maxIdleWALBytes = 8 << 20
	// sizeCheckPolls is the minimum time between shrinkWALLocked's checks of the -wal file's size, in
	// multiples of Config.Poll.
	sizeCheckPolls = 5
)

// shrinkWALLocked tries to truncate a -wal file that a large transaction has inflated, once most of the file is
// unused or checkpointed. SQLite reclaims that space when the last connection closes, which never happens while
// lsnode has the database open.
func (c *Capture) shrinkWALLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if time.Since(c.lastSizeCheck) < sizeCheckPolls*c.cfg.Poll || c.cfg.NoCheckpoint ||
		!c.hold.mayRestart() && sqlitefile.FrameOffset(h.MaxFrame+1, c.db.PageSize()) > maxIdleWALBytes/2 {
		return nil
	}
	c.lastSizeCheck = time.Now()
	if size, err := c.db.WALBytes(); size <= maxIdleWALBytes || err != nil {
		return err
	}
	return c.forceRestartLocked(ctx, true)
}

// truncateWAL restarts a fully checkpointed WAL and empties its file, unless the pause expires first.
func (c *Capture) truncateWAL(ctx context.Context, p *pause) error {
	if err := c.db.SyncMain(); err != nil { // the process that checkpointed may not have synced the database file
		return err
	}
	now, cancel := context.WithCancel(ctx)
	cancel() // with a canceled context, Restart does not wait for a checkpoint
	return p.withWriteLock(func() error {
		w := sqlitefile.NewWriter(c.db.Files())
		if ok, err := w.TryAcquire(); err != nil || !ok {
			return err
		}
		// Only the restart needs the read locks. Truncating a large file is slow, so it is a second step.
		restarted, err := p.do(func() (bool, error) { return w.Restart(now, math.MaxInt64) })
		if restarted && err == nil {
			_, err = w.Restart(now, maxIdleWALBytes)
		}
		return errors.Join(err, w.Release())
	})
}

// restartLocked ships and checkpoints the remaining commits during a pause, and then switches to read lock 0. It
// reports whether the WAL may restart.
func (c *Capture) restartLocked(ctx context.Context, p *pause) (bool, error) {
	h, ok := c.db.Index().Header()
	if !ok {
		return false, nil // SQLite cannot recover the wal-index during the pause.
	}
	if err := c.captureLocked(ctx, h); err != nil {
		return false, err
	}
	if c.db.Index().Backfill() != h.MaxFrame {
		if ok, err := p.allowCheckpoint(); !ok || err != nil {
			return false, err
		}
		// As in the background, a failed checkpoint must not stop capture. The disk may be full.
		if err := c.ckpt.copyAll(ctx); err != nil {
			c.log.Warn("checkpoint", "error", fmt.Sprint(err))
		}
	}
	return p.allowRestart(c.at)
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
