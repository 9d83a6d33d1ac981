package dbfile

// This file finds the disk space for the rescue of a removed WAL.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// withRoom runs a step, and repeats it if the disk was full and the WAL could give up some space.
func (r *walRescue) withRoom(step func() error) error {
	err := step()
	if space.Full(err) && r.freeSuperseded() {
		return step()
	}
	return err
}

// allocate reserves disk space for the main file's pages, including the holes that a partial checkpoint leaves.
func (r *walRescue) allocate() error {
	f, size := r.in.file.Main(), int64(r.header.PageCount)*int64(r.header.PageSize)
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	if errors.Is(err, errors.ErrUnsupported) {
		err = r.allocateByWriting()
	}
	if err != nil {
		// The truncation releases a partial allocation, which has filled the disk.
		return errors.Join(fmt.Errorf("allocate %d bytes for %s: %w", size, f.Name(), err), f.Truncate(r.main.Size))
	}
	return nil
}

// allocateByWriting writes zeros to the pages that may have no blocks yet. That leaves the database's content unchanged.
func (r *walRescue) allocateByWriting() error {
	f, page, zeros := r.in.file.Main(), make([]byte, r.header.PageSize), make([]byte, r.header.PageSize)
	for no := range r.offsets {
		at := int64(no-1) * int64(len(page))
		n, err := f.ReadAt(page, at)
		if err = ignore(err, io.EOF); err == nil && bytes.Equal(page[:n], zeros[:n]) {
			_, err = f.WriteAt(zeros, at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// freeSuperseded punches holes in the WAL wherever a later frame replaces a page, and reports whether it has done so now.
// That destroys the WAL for SQLite. The file must therefore have no name, and no reader may be left. New readers are
// locked out.
func (r *walRescue) freeSuperseded() bool {
	var wal unix.Stat_t
	fd := int(r.in.file.Wal().Fd())
	if r.punched || unix.Fstat(fd, &wal) != nil || wal.Nlink > 0 {
		return false
	}
	r.endReads()
	for i := range sqlitefile.ReadLocks {
		if _, held, err := sqlitefile.Holder(r.in.file.Shm(), sqlitefile.LockRead(i)); held || err != nil {
			return false
		}
	}
	punch := func(from, to int64) {
		if from < to { // After an error, the next allocation finds the disk still full.
			_ = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, to-from)
		}
	}
	from := int64(sqlitefile.WALHeaderSize)
	for _, offset := range r.newest {
		punch(from, offset-sqlitefile.FrameHeaderSize)
		from = offset + int64(r.header.PageSize)
	}
	punch(from, wal.Size)
	r.punched = true
	return true
}

// copiesOnWrite reports whether a write to the file at path may need free space even if the file is allocated.
func copiesOnWrite(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) != nil || uint32(fs.Type) == unix.BTRFS_SUPER_MAGIC || space.Compresses(filepath.Dir(path))
}
