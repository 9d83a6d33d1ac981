package dbfile

// A single voter still has a removed WAL open. That WAL can reach back further than the transaction log, and is then the
// host's only copy of some pages. This file copies them into the main file before the node closes the WAL.

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/space"
	"github.com/lsnode/lsnode/internal/vdisk"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// rescueRemovedWAL completes the checkpoint of a WAL that is intact but has lost its name. Clients must be locked out,
// and the main file must be unchanged.
//
// The WAL ends with this process, so a crash during the copy would leave a torn main file. The pages therefore go first
// into a journal, which is a new WAL with one transaction. If the disk has no room for the journal, the copy takes that
// risk, because the commits are otherwise certain to be lost.
func rescueRemovedWAL(in *inspector) error {
	target, err := filepath.EvalSymlinks(in.path)
	if err != nil {
		return err
	}
	journal := target + "-wal"
	if other, err := os.Stat(journal); err == nil && other.Size() > 0 {
		return nil // SQLite would replay that WAL over the copied pages.
	}
	header, ok := in.file.Index().Header()
	copied := in.file.Index().Backfill()
	if !ok || copied >= header.MaxFrame || !in.framesIntact(header, copied, header.MaxFrame) {
		return nil
	}
	if err := allocate(in.file.Main(), int64(header.PageCount)*int64(header.PageSize)); err != nil {
		return err
	}
	if err := createJournal(in, journal, header, copied); err != nil {
		_ = os.Remove(journal) // SQLite ignores an incomplete journal, and a complete one is correct.
		if !space.Full(err) || copiesOnWrite(target) {
			return err
		}
	}
	if err := copyFrames(in, header, copied); err != nil {
		return err
	}
	return durable.Remove(journal)
}

// allocate reserves disk space for the first bytes of f, including the holes that a partial checkpoint leaves.
func allocate(f *os.File, bytes int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, bytes); err != nil {
		// The truncation releases a partial allocation, which has filled the disk.
		return errors.Join(fmt.Errorf("allocate %d bytes for %s: %w", bytes, f.Name(), err), f.Truncate(info.Size()))
	}
	return nil
}

// copiesOnWrite reports whether a write to the file at path may need free space even if the file is allocated.
func copiesOnWrite(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) != nil || uint32(fs.Type) == unix.BTRFS_SUPER_MAGIC || space.Compresses(filepath.Dir(path))
}

// createJournal creates a durable WAL at path, with the newest image of each page in the frames after the given one.
func createJournal(in *inspector, path string, header sqlitefile.IndexHeader, after uint32) (err error) {
	main, err := in.file.Main().Stat()
	if err != nil {
		return err
	}
	_ = os.Remove(path) // A client may have created an empty WAL. If it stays, the next call fails.
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := durable.TakeOver(f, main); err != nil {
		return err
	}
	if err := writeAsOneCommit(f, in, header, after); err != nil {
		return err
	}
	if err := vdisk.Fdatasync(f); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	return durable.SyncDir(filepath.Dir(path))
}

// writeAsOneCommit writes the content of the journal.
func writeAsOneCommit(to io.Writer, in *inspector, header sqlitefile.IndexHeader, after uint32) error {
	wal := sqlitefile.WALHeader{PageSize: header.PageSize, Salt: sqlitefile.Salt{rand.Uint32(), rand.Uint32()}}
	pending, sum := wal.Append(nil)
	out := bufio.NewWriterSize(to, 256<<10)
	page := make([]byte, header.PageSize)
	offsets := maps.Collect(in.newestImages(header, after))
	for i, no := range slices.Sorted(maps.Keys(offsets)) {
		if _, err := in.file.Wal().ReadAt(page, offsets[no]); err != nil {
			return fmt.Errorf("read page %d: %w", no, err)
		}
		frame := sqlitefile.FrameHeader{PageNo: no, Salt: wal.Salt}
		if i == len(offsets)-1 {
			frame.PageCount = header.PageCount
		}
		sum = frame.Next(wal.BigEndian, sum, page)
		frame.Cksum = sum
		pending = append(frame.Append(pending), page...)
		if _, err := out.Write(pending); err != nil {
			return err
		}
		pending = pending[:0]
	}
	return out.Flush()
}
