package apply

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Stats are figures about a Replica, for metrics.
type Stats struct {
	Frames      uint32        // in the WAL
	Copied      uint32        // of these, copied into the database file
	Checkpoints uint64        // run
	Copying     time.Duration // that these took, in all
	Restarts    uint64        // of the WAL
	Kept        uint64        // times that readers kept the WAL from restarting
	KeptSince   time.Time     // since when they do; zero: they don't
	Paused      time.Duration // that applying stood still for it, in all
}

// Stats returns figures as of now.
func (r *Replica) Stats() Stats {
	r.mu.Lock()
	s := r.mu.stats
	r.mu.Unlock()
	h, _ := r.files.Index.Header()
	s.Frames, s.Copied = h.MaxFrame, r.files.Index.Backfill()
	return s
}

// Run keeps the WAL short and the record fresh until ctx ends, and returns
// ctx's error. When the WAL has grown by Config.CheckpointFrames, or nothing was
// applied for Config.IdleAfter, it copies the WAL into the database, lets it
// restart if that can be had, and records the position. Under a load without a gap
// that takes a pause in applying, which is made once the WAL is four times as long.
// A copy to which nothing is applied has no connection open and wakes nobody.
// Failures (a full disk) are logged and tried again. One Run may run at a time.
func (r *Replica) Run(ctx context.Context) error {
	idle := time.NewTimer(r.c.IdleAfter)
	defer idle.Stop()
	next := r.stretch() // the length at which to copy next
	for {
		quiet := false
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.kick:
			idle.Reset(r.c.IdleAfter)
			if r.frames() < next {
				continue
			}
		case <-idle.C:
			quiet = true
		}
		var kept bool
		var err error
		sqlitedb.Apart(func() { kept, err = r.checkpoint(ctx, quiet) })
		if errors.Is(err, ErrNotFenced) { // it was opened for writing meanwhile
			err = nil
		}
		if ctx.Err() == nil {
			r.c.Checkpointed(err)
		}
		if err != nil && ctx.Err() == nil {
			r.c.Logger.Error("checkpoint of a copy failed; it is tried again", "path", r.c.DB.Path(), "error", err)
		}
		next = r.frames() + r.stretch()
		switch {
		case kept || err != nil: // every try has its price
			next += r.frames() / 4
			idle.Reset(r.c.IdleAfter)
		case quiet: // until something is applied, there is nothing to do
			sqlitedb.Apart(func() {
				if err := r.rest(); err != nil {
					r.c.Logger.Warn("give back what applying needs", "path", r.c.DB.Path(), "error", err)
				}
			})
		}
	}
}

// stretch returns by how much the WAL may grow before it is copied: not always the same, or
// all followers of a primary, to whom the same is sent, would do so at once.
func (r *Replica) stretch() uint32 {
	n := r.c.CheckpointFrames
	return n - n/4 + rand.Uint32N(n/2+1)
}

// rest gives back what only applying needs.
func (r *Replica) rest() error {
	r.apply.Lock()
	r.apply.page1, r.apply.update = nil, new(pagesum.Update)
	r.apply.Unlock()
	_, err := r.c.DB.Rest()
	return err
}

// frames is how long the WAL is.
func (r *Replica) frames() uint32 {
	h, _ := r.files.Index.Header()
	return h.MaxFrame
}

// checkpoint copies the WAL into the database, lets it restart if it can, and
// records the position. kept: the WAL has to wait, as a rule for readers.
func (r *Replica) checkpoint(ctx context.Context, quiet bool) (kept bool, err error) {
	if !r.Fenced() {
		return false, nil
	}
	// Another file may have been copied over this one. With the WAL's pages or the mark in it, it would pass for a
	// damaged copy, and not be kept. So it is left as it is until it was compared, unless the WAL grows too long.
	if touched, err := r.c.DB.StillTouched(); err != nil || (touched || r.distrusted()) &&
		r.frames() < 8*r.c.CheckpointFrames {
		return true, err
	}
	start := time.Now()
	behind, err := r.copyBeside(ctx)
	if err != nil {
		return false, err
	}
	restarted, pause := false, quiet || r.frames() >= 4*r.c.CheckpointFrames
	// A reader that stays on an older mark than that is a long one: no pause would
	// make it leave. What is long grows with the WAL, as patience does.
	if behind <= max(r.c.CheckpointFrames, r.frames()/25) {
		restarted, err = r.restart(ctx, pause)
	}
	kept = pause && !restarted
	r.noteCheckpoint(time.Since(start), restarted, kept)
	if err != nil {
		return kept, err
	}
	return kept, r.recordPosition(ctx, false)
}

// distrusted tells whether a copy whose position is known has to be compared all the same.
func (r *Replica) distrusted() bool { return r.Doubt() == DoubtAll && !r.Applied().IsZero() }

// copyBeside copies while applying goes on. It tells how many of the frames that were in
// the WAL when it began readers kept it from copying.
//
// Nothing is copied that the log does not have on disk, or a power loss could leave the
// copy ahead of its log.
func (r *Replica) copyBeside(ctx context.Context) (behind uint32, err error) {
	r.apply.Lock()
	end := r.apply.w.Header().MaxFrame
	r.apply.Unlock()
	if err := r.copyFrames(ctx, end); err != nil {
		return 0, err
	}
	// What is copied in part is not fsynced: better now than in a pause.
	if err := r.syncMain(); err != nil {
		return 0, err
	}
	return end - min(end, r.files.Index.Backfill()), nil
}

// copyFrames copies the WAL up to a frame, as much as readers allow: not into a file that somebody
// puts there at this moment, which would be neither then.
func (r *Replica) copyFrames(ctx context.Context, end uint32) error {
	if replaced, _ := r.c.DB.Replaced(); replaced { // whoever looks at the place is told why
		return nil
	}
	if err := r.c.SyncLog(ctx); err != nil {
		return fmt.Errorf("checkpoint: sync log: %w", err)
	}
	_, err := r.c.DB.Checkpoint(end)
	return err
}

// restart lets the WAL restart if all is copied and no reader needs it. With
// pause it makes such a moment: applying stands still, so that readers that
// begin now are on the newest mark, and on lock 0 once all is copied, and those
// who are in the way only get fewer.
func (r *Replica) restart(ctx context.Context, pause bool) (bool, error) {
	r.apply.Lock()
	defer r.apply.Unlock()
	begin := time.Now()
	defer func() { r.notePause(time.Since(begin)) }()
	if !r.apply.w.Held() {
		return false, nil
	}
	if pause {
		if err := r.copyRestLocked(ctx); err != nil {
			return false, err
		}
	}
	if r.files.Index.Backfill() != r.apply.w.Header().MaxFrame {
		return false, nil
	}
	// Another process may have checkpointed without fsync. Its connection could
	// not restart the WAL, we can: so what is in the file must be durable.
	if err := r.syncMain(); err != nil {
		return false, err
	}
	wait, cancel := context.WithTimeout(ctx, r.patience())
	defer cancel()
	if !pause {
		cancel() // one try
	}
	return r.apply.w.Restart(wait, r.keepWAL())
}

// keepWAL is how long the -wal file may stay now: as long as it is needed, so that it is not
// made anew each time, but not for ever as long as one reader or transaction has made it.
func (r *Replica) keepWAL() int64 {
	needed := sqlitefile.FrameOffset(r.apply.w.Header().MaxFrame+1, r.c.DB.PageSize())
	return min(r.c.KeepWAL, max(r.c.KeepWAL/2, needed+needed/2))
}

// patience is how long applying may stand still for readers. The longer these have kept
// the WAL, the longer: where processors are scarce, some reader is always waiting for
// one in the middle of its read.
func (r *Replica) patience() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.stats.KeptSince.IsZero() {
		return r.c.MaxPause
	}
	return min(max(r.c.MaxPause, time.Since(r.mu.stats.KeptSince)/100), 40*r.c.MaxPause)
}

func (r *Replica) syncMain() error {
	if err := unix.Fdatasync(int(r.files.Main.Fd())); err != nil {
		return fmt.Errorf("sync database: %w", err)
	}
	return nil
}

// copyRestLocked copies what is left in the WAL, once the readers on older marks
// have left or the pause was long enough. No frame is added meanwhile, so
// syncing the log first is enough for it not to fall behind.
func (r *Replica) copyRestLocked(ctx context.Context) error {
	end := r.apply.w.Header().MaxFrame
	if r.files.Index.Backfill() == end {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, r.patience())
	defer cancel()
	for i := 1; i < sqlitefile.ReadLocks; i++ {
		if mark, used := r.files.Index.ReadMark(i); !used || mark >= end {
			continue
		}
		err := sqlitefile.Lock(wait, r.files.Shm, sqlitefile.LockRead(i), 1, true)
		if err == nil {
			err = sqlitefile.Unlock(r.files.Shm, sqlitefile.LockRead(i), 1)
		}
		if err != nil && wait.Err() == nil {
			return err
		}
	}
	return r.copyFrames(ctx, end)
}

func (r *Replica) noteCheckpoint(took time.Duration, restarted, kept bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.stats.Checkpoints++
	r.mu.stats.Copying += took
	switch {
	case restarted:
		r.mu.stats.Restarts++
		r.mu.stats.KeptSince = time.Time{}
	case kept:
		r.mu.stats.Kept++
		if r.mu.stats.KeptSince.IsZero() {
			r.mu.stats.KeptSince = time.Now()
		}
	}
}

func (r *Replica) notePause(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.stats.Paused += d
}
