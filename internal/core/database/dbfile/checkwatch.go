package dbfile

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// maxCheckGrowth limits how much the WAL may grow while the read transaction of a check keeps it from restarting.
	maxCheckGrowth = 256 << 20
	// maxCheckpointWait is how long an application's checkpoint may block its writers before the check gives way. One
	// connection's automatic checkpoint during another's commit holds the same locks, but only briefly.
	maxCheckpointWait = 200 * time.Millisecond
)

// checkWatch finds the reasons for which a [StructureCheck] must give way.
type checkWatch struct {
	d         *Database
	file      *sqlitedb.DB
	interrupt func() string
	repairs   float64 // the number of repairs before the check

	inTransaction     bool
	walSize, mayGrow  int64     // at the start of the transaction
	checkpointBlocked time.Time // since when a checkpoint has blocked writers, or zero
}

// beginTransaction adds the reasons that apply while the check holds its read transaction.
func (w *checkWatch) beginTransaction() {
	w.inTransaction, w.mayGrow = true, maxCheckGrowth
	w.walSize, _ = w.file.WALBytes() // after an error, the whole WAL counts as growth
	if free, known := space.Free(w.file.Wal().Name()); known {
		w.mayGrow = min(w.mayGrow, free/10)
	}
}

// during runs work, and cancels its context as soon as there is a reason. If work then fails, the error wraps
// [structure.ErrInterrupted]. That includes a finding, because a file that is being repaired proves nothing.
func (w *checkWatch) during(ctx context.Context, work func(context.Context) error) error {
	watched, cancel := context.WithCancel(ctx)
	var (
		reason   string
		watching sync.WaitGroup
	)
	watching.Go(func() {
		defer cancel()
		for reason == "" && backoff.Sleep(watched, yieldPoll) {
			reason = w.reason()
		}
	})
	err := work(watched)
	cancel()
	watching.Wait()
	if err == nil {
		return nil
	}
	if reason == "" {
		reason = w.reason()
	}
	if reason == "" && ctx.Err() != nil {
		reason = "a stop"
	}
	if reason != "" {
		return fmt.Errorf("%w by %s", structure.ErrInterrupted, reason)
	}
	return err
}

// reason returns why the check must end, or "".
func (w *checkWatch) reason() string {
	if reason := w.interrupt(); reason != "" {
		return reason
	}
	state := w.d.Progress.State()
	switch {
	case state == api.StateRepairing, state == api.StateSeeding, w.d.Counts.Repairs.Value() != w.repairs:
		return "a repair"
	case w.d.longReads.Closing():
		return "the closing of the database"
	case !w.inTransaction:
		return ""
	case w.checkpointWaits():
		return "an application's checkpoint"
	}
	if size, err := w.file.WALBytes(); err == nil && size-w.walSize > w.mayGrow {
		return fmt.Sprintf("a WAL that has grown by %d MiB", (size-w.walSize)>>20)
	}
	return ""
}

// checkpointWaits reports whether an application has held the locks of a FULL, RESTART or TRUNCATE checkpoint for
// maxCheckpointWait. Such a checkpoint blocks all writers while it waits for readers.
func (w *checkWatch) checkpointWaits() bool {
	checkpointer, copying, _ := sqlitefile.Holder(w.file.Shm(), sqlitefile.LockCheckpoint)
	writer, writing, _ := sqlitefile.Holder(w.file.Shm(), sqlitefile.LockWrite)
	const ownLock = -1
	if !copying || !writing || checkpointer != writer || writer == ownLock {
		w.checkpointBlocked = time.Time{}
		return false
	}
	if w.checkpointBlocked.IsZero() {
		w.checkpointBlocked = time.Now()
	}
	return time.Since(w.checkpointBlocked) >= maxCheckpointWait
}
