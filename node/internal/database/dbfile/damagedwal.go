package dbfile

// This file handles a primary's WAL that was truncated or overwritten in place. SQLite's recovery replays such a WAL up to
// its first damaged frame. If a checkpoint has passed that frame, the replay puts older pages over newer ones.

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// NoteDamagedWAL records that capture has read frames that contradict the wal-index. The WAL then counts as broken until
// the database is closed. The usual check can miss such damage, because it reads only two frames, and no checkpointed ones.
func (d *Database) NoteDamagedWAL() {
	if replaced, _ := d.File.Replaced(); !replaced {
		d.damagedWAL.Store(d.File)
	}
}

func (d *Database) hasDamagedWAL() bool { return d.IsOpen() && d.damagedWAL.Load() == d.File }

// replayWouldRevert reports whether the damaged WAL must be deleted before the database is reopened.
func (d *Database) replayWouldRevert() bool {
	if !d.hasDamagedWAL() {
		return false
	}
	header, ok := d.File.Index().Header()
	return ok && !d.inspect.framesIntact(header, 0, d.File.Index().Backfill())
}

// salvageWAL completes the checkpoint of a WAL in which only checkpointed frames are damaged, and reports whether it has.
// The main file then has every commit. Clients must be locked out.
func (d *Database) salvageWAL() bool {
	header, ok := d.File.Index().Header()
	copied := d.File.Index().Backfill()
	if !ok || !d.replayWouldRevert() || !d.inspect.framesIntact(header, copied, header.MaxFrame) {
		return false
	}
	err := d.copyFrames(header, copied)
	if err != nil {
		d.Logger.Warn("cannot checkpoint the intact part of the WAL", "database", d.Name, "error", err)
	}
	return err == nil
}

// copyFrames copies the frames after the given one into the main file. Unlike a checkpoint, it does not yield to readers.
func (d *Database) copyFrames(header sqlitefile.IndexHeader, after uint32) error {
	f := d.File.Files()
	if after == header.MaxFrame {
		return f.SyncMain()
	}
	page := make([]byte, f.PageSize)
	for no, offset := range d.inspect.newestImages(header, after) {
		if _, err := f.Wal.ReadAt(page, offset); err != nil {
			return fmt.Errorf("read page %d: %w", no, err)
		}
		if _, err := f.Main.WriteAt(page, int64(no-1)*int64(f.PageSize)); err != nil {
			return fmt.Errorf("write page %d: %w", no, err)
		}
	}
	return errors.Join(f.Main.Truncate(int64(header.PageCount)*int64(f.PageSize)), f.SyncMain())
}

// framesIntact reports whether the frames in the range (after, last] are complete, and their headers match the wal-index.
func (in *inspector) framesIntact(header sqlitefile.IndexHeader, after, last uint32) bool {
	raw := make([]byte, sqlitefile.FrameHeaderSize+in.file.PageSize())
	for frame := after + 1; frame <= last; frame++ {
		if _, err := in.file.Wal().ReadAt(raw, sqlitefile.FrameOffset(frame, in.file.PageSize())); err != nil {
			return false
		}
		f := sqlitefile.ParseFrameHeader(raw)
		if f.PageNo == 0 || f.PageNo != in.file.Index().PageNo(frame) || f.Salt != header.Salt && !f.Unsealed() {
			return false
		}
	}
	return true
}
