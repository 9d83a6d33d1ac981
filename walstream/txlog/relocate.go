package txlog

import (
	"errors"
	"fmt"
	"io"
)

const (
	// copyName is the name of a segment's copy until it replaces the segment.
	copyName = "segment.tmp"
	// minBlockSize is the smallest block of a file system that needs such copies.
	minBlockSize = 1024
)

// ensureOnDisk copies a segment to a new file if its rewritten bytes, from the given offset, still have not reached the
// disk. On ext4, a new block whose first write has failed loses every later write too.
func (r *recovery) ensureOnDisk(f *segmentFile, from int64) error {
	// A block with durable bytes is not new. After a clean close, that usually leaves nothing to read.
	differs, err := f.file.DiffersOnDisk((from + minBlockSize - 1) / minBlockSize * minBlockSize)
	if err != nil || !differs {
		return err
	}
	name := segmentName(f.no)
	r.log.logger.Warn("copying a log segment to a new file, because an earlier write to the disk has failed", "segment", name)
	if err := f.relocate(r.log.fs); err != nil {
		return fmt.Errorf("copy segment %s (%d bytes) after a failed write: %w", name, f.seg.end, err)
	}
	return nil
}

// relocate replaces the segment's file with a copy. The new name is durable after the next sync of the directory.
func (f *segmentFile) relocate(dir fileSystem) error {
	copied, err := dir.Create(copyName)
	if err != nil {
		return err
	}
	if _, err = io.CopyN(io.NewOffsetWriter(copied, 0), io.NewSectionReader(f.file, 0, f.seg.end), f.seg.end); err == nil {
		err = copied.Sync()
	}
	if err = errors.Join(err, copied.Close()); err == nil {
		err = dir.Rename(copyName, segmentName(f.no))
	}
	if err != nil {
		return errors.Join(err, dir.Remove(copyName))
	}
	if copied, err = dir.Open(segmentName(f.no)); err != nil {
		return err
	}
	old := f.file
	f.file, f.seg.file = copied, copied
	return old.Close()
}
