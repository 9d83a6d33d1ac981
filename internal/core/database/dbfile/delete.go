package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Delete removes the replica, the log and the state directory of a closed database. It can be repeated after a crash,
// because it removes the evidence of which file is the replica last.
//
// It leaves a file at the path alone unless that is the replica, and then returns kept = true. The file may be a
// new database, or a former replica that was released for use.
func (d *Database) Delete(ctx context.Context) (kept bool, err error) {
	if err := d.CheckVolume(); err != nil {
		return false, err
	}
	if err := apply.RemovePlaceholder(d.Target()); err != nil {
		return false, err
	}
	file := d.Pin()
	replica, err := d.isReplica(ctx)
	if err != nil {
		return false, fmt.Errorf("identify %s: %w", d.Path, err)
	}
	if replica {
		err = d.removeReplica(ctx, file)
	}
	if _, statErr := os.Lstat(d.Target()); !replica && statErr == nil {
		kept = true
	}
	if err == nil {
		err = apply.RemoveLeftovers(d.Target())
	}
	if err == nil && !d.TXLog.Last(d.Name).IsZero() {
		err = d.TXLog.Forget(d.Name)
	}
	if err == nil {
		err = errors.Join(os.RemoveAll(d.DownloadDir()), os.RemoveAll(d.Dir))
	}
	return kept, err
}

// removeReplica unlinks the replica's files. It first locks out the connections that have them open, which would
// otherwise serve the deleted rows in place of the next database with this name.
func (d *Database) removeReplica(ctx context.Context, file Pinned) error {
	if err := file.Check(); err != nil { // another file's connections must not be locked out
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded); err != nil { // a deletion must work on a full disk
		d.Logger.Warn("open connections can still read a deleted database", "database", d.Name, "error", err)
	} else {
		defer lockout.Close()
	}
	return file.Remove()
}

// isReplica reports whether the file at the path is the one that this node has replicated, and is not released.
// It makes a released file writable again if this node has fenced it since, unless the node is embedded.
func (d *Database) isReplica(ctx context.Context) (bool, error) {
	r, err := apply.Recorded(d.AppliedPath(), d.Path)
	if err != nil {
		return false, err
	}
	if !r.Mine {
		if !d.isCopiedReplica(ctx) {
			return false, ctx.Err()
		}
		// After a crash between the unlinks, the content would no longer identify the file.
		return true, ignore(apply.RecordOpen(d.AppliedPath(), d.Path), fs.ErrNotExist)
	}
	state, err := os.Stat(d.AppliedPath())
	if err != nil {
		return false, err
	}
	ordinary, released := apply.Ordinary(ctx, d.Path, d.Embedded)
	// A node that starts without knowing of the deletion fences a released file like any of its replicas.
	if !ordinary && released && r.Open {
		if d.Embedded { // Release would drop the locks of the application's connections in this process.
			return false, nil
		}
		return false, apply.Release(ctx, d.Path)
	}
	if !ordinary {
		return true, ctx.Err()
	}
	// The file of a primary that lost power is still writable. The record identifies it by its inode, which a
	// new file often inherits, so the file must also be older than the record.
	born, err := birthTime(d.Path)
	return r.Open && !released && !born.After(state.ModTime()), err
}

// birthTime returns when a file was created, or the zero time if the file system does not record that.
func birthTime(path string) (time.Time, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, err
	}
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return time.Time{}, nil
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)), nil
}
