package dbfile

// This file handles a primary's WAL that was truncated or overwritten in place. SQLite's recovery replays such a WAL up to
// its first damaged frame. If a checkpoint has passed that frame, the replay puts older pages over newer ones.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// WALDamage remembers that capture has read frames that contradict the wal-index. The WAL then counts as broken until
// the database is closed. The usual check can miss such damage, because it reads only two frames, and no checkpointed ones.
type WALDamage struct{ file atomic.Pointer[sqlitedb.DB] }

// Note records the damage, unless one of the database's files was replaced instead.
func (w *WALDamage) Note(file *sqlitedb.DB) {
	if replaced, _ := file.Replaced(); !replaced {
		w.file.Store(file)
	}
}

func (w *WALDamage) affects(open *sqlitedb.DB) bool { return w.file.Load() == open }

// salvage is the outcome of an attempt to save a lost WAL's commits.
type salvage int

const (
	needsLog     salvage = iota // the missing commits must be restored from the log
	backupCopied                // an operator has copied a backup over the files
	checkpointed                // the main file has every commit, and the WAL is deleted
	mainChanged                 // the main file may be a backup, so no commit is restored
	needsSpace                  // the removed WAL must stay open until its pages fit on the disk
)

// salvageWAL completes the checkpoint of a single voter's WAL and deletes it, if only checkpointed frames are damaged.
// Clients must be locked out.
func salvageWAL(ctx context.Context, in *inspector, logger *slog.Logger) salvage {
	header, ok := in.file.Index().Header()
	if !ok {
		return needsLog
	}
	if in.copiedOver(ctx, header) {
		return backupCopied
	}
	// A partial checkpoint skips the pages that have later frames, so the main file is whole only with all of those.
	copied := in.file.Index().Backfill()
	if in.framesIntact(header, 0, copied) || !in.framesIntact(header, copied, header.MaxFrame) {
		return needsLog
	}
	err := copyFrames(in, header, copied)
	if err == nil {
		err = in.file.RemoveOwnWAL()
	}
	if err != nil {
		logger.Warn("cannot checkpoint the intact part of the WAL", "database", in.name, "error", err)
		return needsLog
	}
	return checkpointed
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
func copyFrames(in *inspector, header sqlitefile.IndexHeader, after uint32) error {
	f := in.file.Files()
	if after == header.MaxFrame {
		return f.SyncMain()
	}
	return copyPages(f, in.newestImages(header, after), header.PageCount)
}

// copyPages durably copies pages from their WAL offsets into the main file, and sets that file's size.
func copyPages(f sqlitefile.Files, offsets iter.Seq2[uint32, int64], pageCount uint32) error {
	page := make([]byte, f.PageSize)
	for no, offset := range offsets {
		if _, err := f.Wal.ReadAt(page, offset); err != nil {
			return fmt.Errorf("read page %d: %w", no, err)
		}
		if _, err := f.Main.WriteAt(page, int64(no-1)*int64(f.PageSize)); err != nil {
			return fmt.Errorf("write page %d: %w", no, err)
		}
	}
	return errors.Join(f.Main.Truncate(int64(pageCount)*int64(f.PageSize)), f.SyncMain())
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
