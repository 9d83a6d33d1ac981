package capture

import (
	"context"
	"errors"
	"math"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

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
//
// The checkpoint and the fsyncs run in the background first, and a commit in the meantime cancels the attempt. Only
// for a file of twice Config.ForceFrames are they then repeated during the pause.
func (c *Capture) shrinkWALLocked(ctx context.Context, h sqlitefile.IndexHeader, t *filewatch.Target) error {
	synced := c.synced.Load()
	if synced == nil && time.Since(c.lastSizeCheck) < sizeCheckPolls*c.cfg.Poll || c.cfg.NoCheckpoint {
		return nil
	}
	if !c.hold.mayRestart() && sqlitefile.FrameOffset(h.MaxFrame+1, c.db.PageSize()) > maxIdleWALBytes/2 {
		c.synced.Store(nil)
		return nil
	}
	if c.ckpt.running() {
		return nil
	}
	c.lastSizeCheck = time.Now()
	c.synced.Store(nil)
	size, err := c.db.WALBytes()
	if size <= maxIdleWALBytes || err != nil {
		return err
	}
	insist := size/2 > sqlitefile.FrameOffset(c.cfg.ForceFrames, c.db.PageSize())
	if synced == nil {
		k := c.ckpt
		c.checkpoints.Go(func() { c.prepareShrink(k, t, insist) })
		return nil
	}
	if !c.ckpt.TryLock() {
		return nil
	}
	defer c.ckpt.Unlock()
	ready := func() bool { return c.walEndsAt(*synced) }
	if !ready() && !insist {
		c.retryShrinkLocked(t)
		return nil
	}
	p, err := c.hold.pause(ctx, true)
	if p == nil {
		return err
	}
	if !ready() && !insist {
		c.retryShrinkLocked(t)
		return p.end()
	}
	c.shrinkRetried = false
	return c.duringPauseLocked(ctx, p, func() error {
		if !ready() {
			if err := c.db.SyncMain(); err != nil {
				return err
			}
		}
		return c.truncateWAL(ctx, p)
	})
}

// retryShrinkLocked repeats a canceled attempt once, directly after the commit that canceled it. Polls follow the rhythm
// of a periodic writer, so every regular attempt can start just before one of its commits.
func (c *Capture) retryShrinkLocked(t *filewatch.Target) {
	if c.shrinkRetried = !c.shrinkRetried; c.shrinkRetried {
		c.lastSizeCheck = time.Time{}
		t.Wake()
	}
}

// prepareShrink does the slow part of shrinking the WAL. It sets c.synced to the end of the WAL if that is durable in
// the database file, and otherwise to a location that no WAL has. With insist, commits do not cancel the attempt.
func (c *Capture) prepareShrink(k *checkpointer, t *filewatch.Target, insist bool) {
	if !k.TryLock() {
		return
	}
	defer t.Wake()
	defer k.Unlock()
	synced := walPoint{frame: math.MaxUint32}
	_, _, err := k.pass()
	if h, ok := c.db.Index().Header(); err == nil && ok && c.db.Index().Backfill() == h.MaxFrame {
		// The process that checkpointed may not have synced the database file.
		synced, err = pointAt(h), c.db.SyncMain()
	}
	if err != nil {
		c.log.Warn("checkpoint", "error", err)
		return
	}
	// A truncation would otherwise evict the file from the page cache during the pause. A file that stays must remain
	// cached: frames are not aligned to pages, so each commit would first read from the disk.
	if insist || c.walEndsAt(synced) {
		_ = unix.Fadvise(int(c.db.Wal().Fd()), maxIdleWALBytes/2, 0, unix.FADV_DONTNEED)
	}
	c.synced.Store(&synced)
}

func (c *Capture) walEndsAt(p walPoint) bool {
	h, ok := c.db.Index().Header()
	return ok && pointAt(h) == p
}

// truncateWAL restarts a WAL whose frames are durable in the database file, and empties its file, unless the pause
// expires first.
func (c *Capture) truncateWAL(ctx context.Context, p *pause) error {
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
