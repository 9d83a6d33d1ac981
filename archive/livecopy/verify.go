package livecopy

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/durable"
)

// scan rebuilds the table of page checksums by reading the entire replica, and records the given position as
// the table's position. Background checkpoints must be stopped.
func (l *live) scan(ctx context.Context, at walstream.Position) (err error) {
	snapshot, err := l.db.Snapshot(ctx, l.replica.Fenced())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	found, err := capture.Scan(ctx, snapshot, l.table)
	if err != nil {
		return fmt.Errorf("read the replica: %w", err)
	}
	found.Update().Commit(at)
	return nil
}

// verify reads the entire replica and compares its checksum with the one recorded for its last transaction. A
// mismatch is not an error, but leaves the replica marked for repair by the next update.
func (l *live) verify(ctx context.Context) error {
	l.stopCheckpoints()
	defer l.startCheckpoints(ctx)
	// Touched reports whether another process has modified the file since the previous call. Call it here only
	// to reset that state, because the full scan that follows covers all modifications so far.
	if _, err := l.db.Touched(); err != nil {
		return err
	}
	l.replica.Distrust()
	if l.replica.Overwritten() {
		return ErrReplaced
	}
	at := l.position()
	if err := l.scan(ctx, at); err != nil {
		return err
	}
	if l.verified = true; l.matchesPosition() {
		l.replica.Settle(at)
	} else {
		l.log.Warn("the replica does not match its recorded checksum and will be repaired from the archive",
			"path", l.path, "position", at)
	}
	return nil
}

// checkFile returns an error if the path no longer refers to the open replica. If another process has changed
// the file or its attributes, checkFile verifies the replica's checksum. Even a chmod triggers this, because
// changes are detected by the file's ctime. Background checkpoints are postponed after such a change until the
// replica is verified.
func (l *live) checkFile(ctx context.Context) error {
	if l.db == nil {
		return nil
	}
	if replaced, err := l.db.Replaced(); replaced {
		return errors.Join(ErrReplaced, err)
	}
	if touched, err := l.db.StillTouched(); err != nil || !touched {
		return err
	}
	l.log.Info("verifying the replica, because another process changed the file or its attributes", "path", l.path)
	return l.verify(ctx)
}

// recognizeMoved handles a database file whose device or inode number differs from the recorded one. The file
// may be the same replica in a new location, or an unrelated database that must not be overwritten.
//
// The file is accepted as the replica if any of these holds:
//   - Only the device number has changed, as after a remount.
//   - The directory with the replica's metadata also has a new inode number, which suggests that both were
//     copied together.
//   - The file's content has the recorded checksum.
//
// recognizeMoved then returns the replica's recorded position. It returns [ErrInTheWay] if none of these holds,
// or if no position is recorded.
func (l *live) recognizeMoved(ctx context.Context) (walstream.Position, error) {
	at, sameInode := l.replica.Previous()
	if at.IsZero() {
		return at, ErrInTheWay
	}
	dir, err := os.Stat(l.dir)
	if err != nil {
		return at, err
	}
	if sameInode || l.history.Directory != 0 && l.history.Directory != durable.Inode(dir) {
		return at, nil
	}
	if err := l.scan(ctx, at); err != nil {
		return at, err
	}
	if l.table.Checksum() != at.Checksum {
		return at, ErrInTheWay
	}
	return at, nil
}
