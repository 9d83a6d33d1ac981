package livecopy

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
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
//
// After a crash, the replica is usually ahead of its recorded position, so a mismatch does not indicate damage. The next
// update then ends with the right checksum, or else warns that it downloads the entire database.
func (l *live) verify(ctx context.Context, crashed bool) error {
	l.stopCheckpoints()
	defer l.startCheckpoints(ctx)
	// Forget the file modifications detected so far, because the full scan below covers them.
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
	} else if crashed {
		l.log.Info("the replica's position is uncertain after a crash; catching up from the archive", "path", l.path, "position", at)
	} else {
		l.log.Warn("the replica does not match its recorded checksum and will be repaired from the archive",
			"path", l.path, "position", at)
	}
	return nil
}

// checkFile returns an error if the replica's file was replaced. If another process has modified the file,
// checkFile verifies its checksum. Even a chmod counts as a modification, because it changes the ctime.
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
	return l.verify(ctx, false)
}

// recognizeMoved decides whether a database file with an unexpected device or inode number is still our
// replica. If so, it returns the replica's recorded position. Otherwise it returns [ErrInTheWay], because an
// unrelated database must not be overwritten.
//
// A position must be on record, and one of these must hold:
//   - Only the device number has changed, as after a remount.
//   - The inode number of the replica's state directory has changed too. Copying changes inode numbers, so the
//     file is presumably our replica, copied along with that directory.
//   - The file's content has the recorded checksum.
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
