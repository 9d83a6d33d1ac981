package apply

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Stats holds a Replica's counters and gauges for metrics.
type Stats struct {
	Frames      uint32        // frames in the WAL
	Copied      uint32        // WAL frames already copied into the database file
	Checkpoints uint64        // checkpoints run
	Copying     time.Duration // total duration of the checkpoints
	Restarts    uint64        // WAL restarts
	Kept        uint64        // checkpoints that should have restarted the WAL but could not, usually because of readers
	// KeptSince is when the WAL became stuck: a checkpoint should have restarted it but could not, usually
	// because of readers. It is zero while the WAL is not stuck.
	KeptSince time.Time
	Paused    time.Duration // total time that Apply was blocked by attempts to restart the WAL
}

// Stats returns the current statistics.
func (r *Replica) Stats() Stats {
	r.mu.Lock()
	s := r.mu.stats
	r.mu.Unlock()
	h, _ := r.files.Index.Header()
	s.Frames, s.Copied = h.MaxFrame, r.files.Index.Backfill()
	return s
}

// Run performs the replica's background checkpoints until ctx is done, and then returns ctx's cause. A
// checkpoint starts when the WAL has grown by about Config.CheckpointFrames, or when nothing has been applied
// for Config.IdleAfter. Run then copies the WAL into the database, restarts the WAL if possible, and records
// the applied position in the state file. Under continuous load a WAL restart requires pausing Apply, which Run
// does once the WAL reaches four times CheckpointFrames. Config.IdleCheckpointInterval can delay an idle checkpoint.
//
// While the replica is fenced, Run also lets the checkpoints of other clients complete. Failures, such as a full
// disk, are logged and retried. Only one Run may be active at a time.
func (r *Replica) Run(ctx context.Context) error {
	running.Add(1)
	defer running.Add(-1)
	idle := time.NewTimer(r.c.IdleAfter)
	defer idle.Stop()
	next := r.checkpointInterval() // WAL length that triggers the next checkpoint
	var retry <-chan time.Time     // set while readers keep a long WAL from restarting
	var clients <-chan time.Time   // set while the replica is fenced
	var lastIdle time.Time         // time of the last checkpoint, if that was a complete one of the idle replica
	for {
		if clients == nil && r.Fenced() {
			clients = time.After(nextCheckpointerPoll())
		}
		isIdle := false
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.kick:
			idle.Reset(r.c.IdleAfter)
			if r.walFrames() < next {
				continue
			}
		case <-clients:
			if clients = nil; r.Fenced() {
				clients = time.After(r.serveCheckpointer(ctx))
			}
			continue
		case <-idle.C:
			if delay := r.idleCheckpointDelay(lastIdle); delay > 0 {
				sqlitedb.Apart(r.releaseIdleResources)
				idle.Reset(delay)
				continue
			}
			isIdle = true
		case <-retry:
			if r.obstructed() {
				retry = time.After(readerPoll)
				continue
			}
		}
		copied := r.files.Index.Backfill()
		var blocked bool
		var err error
		sqlitedb.Apart(func() { blocked, err = r.checkpoint(ctx, isIdle) })
		// The database was made writable during the checkpoint, which is not a failure.
		if errors.Is(err, ErrNotFenced) {
			err = nil
		}
		if ctx.Err() == nil {
			r.c.Checkpointed(err)
		}
		if err != nil && ctx.Err() == nil {
			r.c.Logger.Error("replica checkpoint failed; retrying", "path", r.c.DB.Path(), "error", err)
		}
		// Poll only while there is progress or an obstacle to wait for.
		if retry = nil; blocked && err == nil && r.walFrames() >= 4*r.c.CheckpointFrames &&
			(r.files.Index.Backfill() != copied || r.obstructed()) {
			retry = time.After(readerPoll)
		}
		next = r.walFrames() + r.checkpointInterval()
		lastIdle = time.Time{}
		switch {
		// Back off: let the WAL grow further before the next checkpoint. An immediate retry could stall
		// replication again for nothing.
		case blocked || err != nil:
			next += r.walFrames() / 4
			idle.Reset(r.c.IdleAfter)
		case isIdle: // nothing to do until the next Apply
			lastIdle = time.Now()
			sqlitedb.Apart(r.releaseIdleResources)
		}
	}
}

// readerPoll is how often Run checks whether the readers that kept a long WAL from restarting have finished.
const readerPoll = 50 * time.Millisecond

// obstructed reports whether a lock prevents the next step toward a WAL restart: a complete checkpoint, or after
// that the restart itself.
func (r *Replica) obstructed() bool {
	end := r.walFrames()
	copied := r.files.Index.Backfill() == end
	for i := range sqlitefile.ReadLocks {
		mark, _ := r.files.Index.ReadMark(i) // mark 0 is always zero, and an unused mark is the highest number
		if (copied && i > 0 || !copied && mark < end) && r.locked(sqlitefile.LockRead(i)) {
			return true
		}
	}
	return r.locked(sqlitefile.LockCheckpoint)
}

// checkpointInterval returns how many frames the WAL may grow before the next checkpoint. The value is
// jittered because all followers receive the same transactions and would otherwise checkpoint
// simultaneously.
func (r *Replica) checkpointInterval() uint32 {
	n := r.c.CheckpointFrames
	return n - n/4 + rand.Uint32N(n/2+1)
}

// releaseIdleResources frees the buffers and the checkpoint file descriptor, which are needed only while
// transactions are being applied.
func (r *Replica) releaseIdleResources() {
	r.apply.Lock()
	r.apply.page1, r.apply.update = nil, new(pagesum.Update)
	r.apply.Unlock()
	if _, err := r.c.DB.Rest(); err != nil {
		r.c.Logger.Warn("cannot release the resources of an idle replica", "path", r.c.DB.Path(), "error", err)
	}
}

// walFrames returns the number of frames in the WAL.
func (r *Replica) walFrames() uint32 {
	h, _ := r.files.Index.Header()
	return h.MaxFrame
}

// checkpoint copies the WAL into the database file, restarts the WAL if possible, and saves the replica's
// position to disk. It does nothing unless the Replica holds the write lock.
//
// The blocked result is true in two cases:
//
//   - The checkpoint was skipped, because the database file may have been overwritten or has yet to be
//     verified.
//   - An idle or oversized WAL could not be restarted, usually because of readers.
func (r *Replica) checkpoint(ctx context.Context, idle bool) (blocked bool, err error) {
	if !r.Fenced() {
		return false, nil
	}
	// Another program may have copied a different database over the replica. The node should save that database
	// for the operator, but a checkpoint would corrupt it with the replica's WAL pages. Postpone the checkpoint
	// for as long as the WAL stays below a size limit.
	if touched, err := r.c.DB.StillTouched(); err != nil || (touched || r.needsFullVerify()) &&
		r.walFrames() < 8*r.c.CheckpointFrames {
		return true, err
	}
	start := time.Now()
	behind, err := r.copyConcurrently(ctx)
	if err != nil {
		return false, err
	}
	if r.mustRetainWAL() {
		r.noteCheckpoint(time.Since(start), false, false)
		return false, r.files.SyncMain()
	}
	restarted, pause := false, idle || r.walFrames() >= 4*r.c.CheckpointFrames
	// The WAL can restart only when all its frames are in the database file. If the checkpoint above left many
	// frames uncopied, a long-running reader is probably in the way, so do not try.
	if behind <= max(r.c.CheckpointFrames, r.walFrames()/25) {
		restarted, err = r.restart(ctx, pause)
	}
	blocked = pause && !restarted
	r.noteCheckpoint(time.Since(start), restarted, blocked)
	if err != nil {
		return blocked, err
	}
	return blocked, r.recordPosition(ctx, false)
}

// mustRetainWAL reports whether the WAL may hold commits by applications that the caller has yet to compare with its log.
// Only the WAL proves that those commits continue the log, so it must not restart. The exception is a WAL that a restart
// would truncate, because a full disk may need that space.
func (r *Replica) mustRetainWAL() bool {
	if !r.Record().Open || !r.Applied().IsZero() {
		return false
	}
	r.apply.Lock()
	defer r.apply.Unlock()
	wal, err := r.files.Wal.Stat()
	return err == nil && wal.Size() <= r.walSizeLimit()
}

// needsFullVerify reports whether the replica has a known position that cannot be trusted until every page has
// been verified against its checksum.
func (r *Replica) needsFullVerify() bool { return r.Doubt() == DoubtAll && !r.Applied().IsZero() }

// copyConcurrently checkpoints the WAL without blocking Apply. It considers the frames that are in the WAL when
// it starts, and returns how many of them remain uncopied, usually because of readers.
//
// It copies only frames whose transactions are durable in the node's transaction log. Otherwise a power loss
// could leave the replica ahead of that log.
func (r *Replica) copyConcurrently(ctx context.Context) (behind uint32, err error) {
	r.apply.Lock()
	end := r.apply.w.Header().MaxFrame
	r.apply.Unlock()
	if err := r.copyFrames(ctx, end); err != nil {
		return 0, err
	}
	if r.files.Index.Backfill() == r.walFrames() { // complete, and the restart syncs the file in any case
		return 0, nil
	}
	// A partial checkpoint does not fsync the database file, so do that now, while Apply can still run. A WAL
	// restart blocks Apply during its own fsync, and syncing now shortens that pause.
	if err := r.files.SyncMain(); err != nil {
		return 0, err
	}
	return end - min(end, r.files.Index.Backfill()), nil
}

// copyFrames syncs the transaction log and then checkpoints the WAL up to the given frame number, as far as
// readers allow. It does nothing if the database's files have been replaced on disk, so as not to mix WAL pages
// into another database.
func (r *Replica) copyFrames(ctx context.Context, end uint32) error {
	// Report no error, because the code that uses this Replica detects a replaced file separately.
	if replaced, _ := r.c.DB.Replaced(); replaced {
		return nil
	}
	if err := r.c.SyncLog(ctx); err != nil {
		return fmt.Errorf("checkpoint: sync log: %w", err)
	}
	_, err := r.c.DB.Checkpoint(end)
	return err
}

// The restart method tries to reset the WAL to its first frame, and reports whether it succeeded. Success
// requires that all frames are checkpointed and that no reader still needs them. The Apply method is blocked
// during the call.
//
// If the pause argument is true, restart also checkpoints the remaining frames and waits briefly for existing
// readers to finish. Readers that start after that checkpoint do not prolong the wait, because they read only
// the database file.
func (r *Replica) restart(ctx context.Context, pause bool) (bool, error) {
	r.apply.Lock()
	defer r.apply.Unlock()
	begin := time.Now()
	defer func() { r.notePause(time.Since(begin)) }()
	if !r.apply.w.Held() {
		return false, nil
	}
	if pause {
		if err := r.copyRemainingLocked(ctx); err != nil {
			return false, err
		}
	}
	if r.files.Index.Backfill() != r.apply.w.Header().MaxFrame {
		return false, nil
	}
	// Sync the database file before the restart discards the WAL's frames. Another process may have
	// checkpointed them without an fsync.
	if err := r.files.SyncMain(); err != nil {
		return false, err
	}
	wait, cancel := context.WithTimeout(ctx, r.pauseTimeout())
	defer cancel()
	if !pause {
		cancel() // with a canceled context, Restart tries once and does not wait for readers
	}
	return r.apply.w.Restart(wait, r.walSizeLimit())
}

// walSizeLimit returns the size in bytes above which a WAL restart truncates the -wal file to zero. The limit
// leaves room for the current workload, so that the file need not regrow after each restart. A file that grew
// unusually large, because of a long-running reader or a large transaction, is truncated.
func (r *Replica) walSizeLimit() int64 {
	if r.apply.w.Header().MaxFrame == 0 {
		// The WAL is empty, so its usual size cannot be estimated. Return the configured maximum.
		return r.c.KeepWAL
	}
	needed := sqlitefile.FrameOffset(r.apply.w.Header().MaxFrame+1, r.c.DB.PageSize())
	return min(r.c.KeepWAL, max(r.c.KeepWAL/2, needed+needed/2))
}

// pauseTimeout returns how long Apply may be paused to wait for readers before a WAL restart. The longer
// readers have prevented the WAL from restarting, the longer the timeout, up to 40 times Config.MaxPause. A
// fixed short timeout would never suffice on an overloaded machine, where some reader is always descheduled in
// the middle of a read.
func (r *Replica) pauseTimeout() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.stats.KeptSince.IsZero() {
		return r.c.MaxPause
	}
	return min(max(r.c.MaxPause, time.Since(r.mu.stats.KeptSince)/100), 40*r.c.MaxPause)
}

// copyRemainingLocked waits briefly for readers of old snapshots to finish. It then syncs the transaction log
// and checkpoints as much of the WAL as it can.
//
// The caller must hold r.apply, so that the WAL does not grow meanwhile. The database file therefore cannot get
// ahead of the synced log.
func (r *Replica) copyRemainingLocked(ctx context.Context) error {
	end := r.apply.w.Header().MaxFrame
	if r.files.Index.Backfill() == end {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, r.pauseTimeout())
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

func (r *Replica) noteCheckpoint(took time.Duration, restarted, blocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.stats.Checkpoints++
	r.mu.stats.Copying += took
	switch {
	case restarted:
		r.mu.stats.Restarts++
		r.mu.stats.KeptSince = time.Time{}
	case blocked:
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
