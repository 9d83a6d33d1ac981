package dbfile

// A database file gets another inode number in two ways. If it was copied to another disk together with its WAL,
// that WAL is valid and may hold the only copy of some commits. If another file was moved in its place, the WAL
// would corrupt that file. This file tells the two apart.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"syscall"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// currentWALPosition returns the WAL location of the last logged commit. If the open file is a copy of the one from which
// that commit was read, and has a copy of its WAL, the result refers to the open file.
func (in *inspector) currentWALPosition(ctx context.Context, last walstream.Header) (walstream.WALPosition, error) {
	p, table := last.WAL, in.tableAt(last.Post)
	was := sqlitedb.Identity{BootID: p.BootID, Device: p.Device, Inode: p.Inode}
	if table == nil || was.SameFile(in.file.Identity()) {
		return p, nil
	}
	if same, err := in.hasWALOf(ctx, p); err != nil || !same {
		return p, err
	}
	if wrong, err := capture.Below(ctx, in.file, p.Frame, table, math.MaxUint32); err != nil || len(wrong) > 0 {
		return p, err
	}
	// The main file may still hold an operator's changes in the pages that the WAL hides. That is ruled out if the
	// WAL is a copy too, or if the main file alone is a logged state.
	if born, _ := birthTime(in.file.Wal().Name()); !born.After(last.Time) {
		if logged, err := in.mainFileLogged(ctx); err != nil || !logged {
			return p, err
		}
	}
	return in.file.WALPosition(p.Salt, p.Frame, p.FrameCk), nil
}

// hasWALOf reports whether the open WAL is the one to which p refers, or a copy of it.
func (in *inspector) hasWALOf(ctx context.Context, p walstream.WALPosition) (bool, error) {
	header, err := in.file.Header(ctx)
	return err == nil && header.Salt != sqlitefile.Salt{} && header.Salt == p.Salt, err
}

// mainFileLogged reports whether the main file, without its WAL, has the content of a logged commit.
func (in *inspector) mainFileLogged(ctx context.Context) (bool, error) {
	sum, err := in.mainFileChecksum(ctx)
	return err == nil && in.history.hasChecksum(sum), err
}

// mainFileChecksum returns the checksum of the main file without its WAL.
func (in *inspector) mainFileChecksum(ctx context.Context) (walstream.Checksum, error) {
	sum, page := walstream.ChecksumFlag, make([]byte, in.file.PageSize())
	for no := uint32(1); ctx.Err() == nil; no++ {
		if _, err := in.file.Main().ReadAt(page, int64(no-1)*int64(len(page))); errors.Is(err, io.EOF) {
			return sum, nil
		} else if err != nil {
			return 0, fmt.Errorf("read page %d of %s: %w", no, in.path, err)
		}
		if no != sqlitefile.LockBytePage(uint32(len(page))) {
			sum = sum.XOR(pagesum.Page(no, page))
		}
	}
	return 0, ctx.Err()
}

// isCopiedReplica reports whether the closed file at the path is fenced and has the content of a logged commit.
func (d *Database) isCopiedReplica(ctx context.Context) bool {
	if !d.History.exists() || d.Missing() {
		return false
	}
	if ordinary, released := apply.Ordinary(ctx, d.Path, d.Embedded); ordinary || released {
		return false
	}
	file, err := sqlitedb.Open(ctx, d.Path, sqlitedb.Options{Shared: d.Embedded})
	if err != nil {
		return false
	}
	defer file.Close() // nothing is written
	sum, fenced := fencedChecksum(ctx, file)
	return fenced && d.History.hasChecksum(sum)
}

// fencedChecksum reads a whole database, including its WAL, and returns its checksum. The second result is false if the
// database lacks the fence mark or cannot be read.
func fencedChecksum(ctx context.Context, file *sqlitedb.DB) (walstream.Checksum, bool) {
	snapshot, err := file.RecentSnapshot(ctx)
	if err != nil {
		return 0, false
	}
	defer snapshot.Close()
	found, err := capture.Scan(ctx, snapshot, pagesum.New(file.PageSize()))
	if err != nil || !found.Marked {
		return 0, false
	}
	return found.Update().Checksum(), true
}

// strayWAL reports whether the open WAL is left over from a file that the open database file has replaced.
func (in *inspector) strayWAL(ctx context.Context) (bool, error) {
	last, _ := in.log.LastHeader(in.name)
	same, err := in.hasWALOf(ctx, last.WAL)
	if err != nil {
		return false, err
	}
	if !same || last.WAL.Inode == in.file.Identity().Inode {
		return sqlitefile.Stray(in.file.Files())
	}
	place, err := in.currentWALPosition(ctx, last)
	if _, disk := errors.AsType[syscall.Errno](err); disk || ctx.Err() != nil {
		return false, errors.Join(err, ctx.Err())
	}
	// Any other error shows that the two files do not form a database.
	return place == last.WAL, nil
}

// walLogged reports whether the newest image of each page in the WAL is known to equal the logged one.
func (in *inspector) walLogged(ctx context.Context) bool {
	header, err := in.file.Header(ctx)
	if err != nil {
		return false
	}
	page := make([]byte, in.file.PageSize())
	for no, offset := range in.newestImages(header, 0) {
		if _, err := in.file.Wal().ReadAt(page, offset); err != nil || pagesum.Page(no, page) != in.table.Get(no) {
			return false
		}
	}
	return true
}
