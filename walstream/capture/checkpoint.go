package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Limits for checkpoints and forced WAL restarts.
const (
	maxPasses   = 3                     // maximum number of consecutive checkpoints in one background run
	longestHold = 25 * time.Millisecond // how long a pause waits for another process's checkpoint
	// Forcing a WAL restart blocks writers. holdShare limits that blocking to roughly 1/holdShare of the time.
	// If a successful restart blocked writers for a duration d, capture waits at least holdShare*d before
	// it forces another, unless the WAL exceeds Config.ForceFrames by a quarter, as in a fast import.
	holdShare       = 10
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
	// limit returns the frame up to which checkpoints copy. Capture checks the pages that later frames replace.
	limit func() uint32

	vtime.Mutex // held while a checkpoint runs
	last        passResult
}

// passResult describes a finished checkpoint.
type passResult struct {
	copied uint32
	outrun bool // during the checkpoint, writers added more than half as many frames as it copied
	stuck  bool // readers prevented the checkpoint from copying anything
	salt   sqlitefile.Salt
	at     time.Time
}

// current reports whether the WAL has neither restarted nor been checkpointed further since r.
func (r passResult) current(h sqlitefile.IndexHeader, copied uint32) bool {
	return r.salt == h.Salt && r.copied == copied
}

// lastPass returns the result of the last checkpoint, which is zero while one is running.
func (k *checkpointer) lastPass() (last passResult, running bool) {
	if !k.TryLock() {
		return last, true
	}
	defer k.Unlock()
	return k.last, false
}

// running reports whether a checkpoint is in progress.
func (k *checkpointer) running() bool {
	_, running := k.lastPass()
	return running
}

// idleFor reports whether no checkpoint is running and the last one ended more than d ago.
func (k *checkpointer) idleFor(d time.Duration) bool {
	last, running := k.lastPass()
	return !running && time.Since(last.at) > d
}

// The passes method runs up to maxPasses checkpoints in a row. It stops once the number of WAL frames left to
// copy reaches zero or falls too slowly. It also stops on an error, if a checkpoint cannot run, or if ctx is done.
func (k *checkpointer) passes(ctx context.Context) error {
	last := uint32(0)
	for range maxPasses {
		left, busy, err := k.pass()
		losing := last != 0 && left >= last || k.last.outrun && left >= autoCheckpoint
		if err != nil || busy || left == 0 || losing || ctx.Err() != nil {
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
	start, _ := k.db.Index().Header()
	before, limit := k.db.Index().Backfill(), k.limit()
	ran, err := k.db.Checkpoint(limit)
	if err != nil {
		return 0, false, err
	}
	h, _ := k.db.Index().Header()
	copied := k.db.Index().Backfill()
	k.last.copied, k.last.stuck, k.last.salt, k.last.at = copied, ran && copied == before && copied < limit, h.Salt, time.Now()
	k.last.outrun = h.Salt == start.Salt && copied > before && h.MaxFrame-start.MaxFrame > (copied-before)/2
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
	salt  sqlitefile.Salt // of the WAL at the last attempt
	next  time.Time
	pause time.Duration
}

// ready reports whether an attempt is due. An urgent attempt waits only after a failure.
func (b *forceSchedule) ready(now time.Time, urgent bool) bool {
	return urgent && b.pause == 0 || !now.Before(b.next)
}

// succeeded resets the backoff after a successful WAL restart. The held argument is how long writers were
// blocked. The next attempt is delayed in proportion to that time, which limits the fraction of time that
// writers are blocked.
func (b *forceSchedule) succeeded(now time.Time, held time.Duration) {
	b.next, b.pause = now.Add(holdShare*held), 0
}

func (b *forceSchedule) failed(now time.Time) {
	b.pause = backoff.Double(b.pause, minForceBackoff, maxForceBackoff)
	b.next = now.Add(b.pause)
}

// observe forgets failures once the WAL has restarted, because the readers that were in the way are gone.
func (b *forceSchedule) observe(salt sqlitefile.Salt) {
	if salt != b.salt && b.pause > 0 {
		b.next, b.pause = time.Time{}, 0
	}
}

// shortenLocked performs the action that [decide] selects after the poll l. It does nothing if Config.NoCheckpoint is
// set. The result is true if the next poll should come soon.
func (c *Capture) shortenLocked(ctx context.Context, l pollResult, t *filewatch.Target) (again bool, err error) {
	if c.cfg.NoCheckpoint {
		return false, nil
	}
	if !l.idle {
		c.startWritebackLocked()
	}
	c.forceBackoff.observe(l.header.Salt)
	next := decide(c.observeLocked(l, false), c)
	if next == forceRestart {
		if again, err = c.forceRestartLocked(ctx); again || err != nil {
			return again, err
		}
		next = decide(c.observeLocked(l, true), c)
	}
	if next == startCheckpoint {
		c.checkpoint(ctx, t)
	}
	return false, nil
}

// observeLocked returns the state of the WAL after the poll l. It makes no system call.
func (c *Capture) observeLocked(l pollResult, restartTried bool) observation {
	copied := c.db.Index().Backfill() // before the header, whose salt then reveals a restart in between
	h, ok := c.db.Index().Header()
	return observation{
		checkpointFrames: c.cfg.CheckpointFrames, forceFrames: c.cfg.ForceFrames, restartFrames: c.forceFrames(),
		now: time.Now(), header: h, captured: c.at.frame, copied: copied, torn: !ok,
		idle: l.idle, restarted: h.Salt != l.header.Salt, postponed: c.limiter.postponedAt > 0,
		blocked: pointAt(h) == c.blockedAt, restartTried: restartTried, backoff: c.forceBackoff,
	}
}

func (c *Capture) locked(lock int64) bool { return c.hold.locked(lock) }

func (c *Capture) lastPass() (passResult, bool) { return c.ckpt.lastPass() }

// hugeTransactionBytes is the size from which a transaction takes too long to ship and copy during a pause.
const hugeTransactionBytes = 48 << 20

// hugeTransactionOpen reports whether the uncommitted frames exceed hugeTransactionBytes and an eighth of the WAL. Such
// a commit should run its own checkpoint, during which readers and other writers proceed. Frames that were rolled back
// count too, but only until commits have reused their space.
func (c *Capture) hugeTransactionOpen(h sqlitefile.IndexHeader) bool {
	f, err := frameHeader(c.db, h.MaxFrame+max(hugeTransactionBytes/c.db.PageSize(), h.MaxFrame/8))
	return err == nil && f.PageNo != 0 && (f.Salt == h.Salt || f.Unsealed())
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
	nearPause := c.at.frame >= c.forceFrames()/4*3
	c.checkpoints.Go(func() {
		defer c.writingBack.Store(false)
		// This is only a hint. It does not wait for the result, so the next fsync reports any I/O error.
		_ = unix.SyncFileRange(int(c.db.Wal().Fd()), 0, end, unix.SYNC_FILE_RANGE_WRITE)
		if nearPause { // Incomplete checkpoints do not sync the database file, and leave that to the pause.
			_ = unix.SyncFileRange(int(c.db.Main().Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		}
	})
}

// forceRestartLocked pauses transactions and checkpoints the whole WAL, so that the next writer restarts it. If
// transactions or a checkpoint are in the way, it gives up without an error. The result is true if it should be retried
// soon.
func (c *Capture) forceRestartLocked(ctx context.Context) (again bool, err error) {
	if !c.ckpt.TryLock() {
		return false, nil
	}
	defer c.ckpt.Unlock()
	c.forceBackoff.salt = c.at.salt
	start := time.Now()
	p, again, err := c.hold.pauseAtCommit(ctx, func() bool {
		h, ok := c.db.Index().Header()
		return c.waiting.Load() > 0 || ok && (pointAt(h) != c.at && time.Since(start) > unshippedWait || c.hugeTransactionOpen(h))
	})
	if p != nil {
		return false, c.duringPauseLocked(ctx, p, func() error { return nil })
	}
	if !again {
		c.forceBackoff.failed(time.Now())
	}
	return again, err
}

// duringPauseLocked lets the WAL restart, calls then if that succeeds, and ends the pause. The caller holds c.ckpt.
func (c *Capture) duringPauseLocked(ctx context.Context, p *pause, then func() error) error {
	start := time.Now()
	allowed, err := c.restartLocked(ctx, p)
	if allowed && err == nil {
		err = then()
	}
	err = errors.Join(err, p.end())
	held := min(time.Since(start), longestPause)
	c.noteHold(held)
	if allowed {
		c.forceBackoff.succeeded(time.Now(), held)
	} else {
		c.forceBackoff.failed(time.Now())
	}
	return err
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
		c.limit.Store(noLimit)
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
