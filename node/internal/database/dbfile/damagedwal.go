package dbfile

// This file handles a primary's WAL that was truncated or overwritten in place. SQLite's recovery replays such a WAL up to
// its first damaged frame. If a checkpoint has passed that frame, the replay puts older pages over newer ones.

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/node/internal/database/reconcile"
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

// salvageWAL reports whether a single voter with a damaged WAL can reopen its files without help from the log. That is so
// if an operator has copied a backup over them. It is also so if only checkpointed frames are damaged: salvageWAL then
// completes the checkpoint and deletes the WAL. Clients must be locked out.
func (d *Database) salvageWAL(ctx context.Context) bool {
	if !d.hasDamagedWAL() || d.AwaitReplacement(ctx) != nil {
		return false
	}
	header, ok := d.File.Index().Header()
	if !ok {
		return false
	}
	if d.inspect.copiedOver(ctx, header) {
		d.state.note(reconcile.LostWAL) // makes the status warn of lost commits
		return true
	}
	// A partial checkpoint skips the pages that have later frames, so the main file is whole only with all of those.
	copied := d.File.Index().Backfill()
	if d.inspect.framesIntact(header, 0, copied) || !d.inspect.framesIntact(header, copied, header.MaxFrame) {
		return false
	}
	err := d.copyFrames(header, copied)
	if err == nil {
		err = d.File.RemoveOwnWAL()
	}
	if err != nil {
		d.Logger.Warn("cannot checkpoint the intact part of the WAL", "database", d.Name, "error", err)
	}
	return err == nil
}

// copiedOver reports whether the open files were overwritten with others. Either the WAL has another WAL's valid header, or
// the main file is at an earlier commit despite a complete checkpoint.
func (in *inspector) copiedOver(ctx context.Context, header sqlitefile.IndexHeader) bool {
	raw := make([]byte, sqlitefile.WALHeaderSize)
	if _, err := in.file.Wal().ReadAt(raw, 0); err == nil {
		if wal, err := sqlitefile.ParseWALHeader(raw); err == nil && wal.Salt != header.Salt {
			return true
		}
	}
	if in.file.Index().Backfill() != header.MaxFrame {
		return false
	}
	sum, err := in.mainFileChecksum(ctx)
	return err == nil && sum != in.log.Last(in.name).Checksum && in.history.hasChecksum(sum)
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
