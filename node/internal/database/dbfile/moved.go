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
	"os"
	"syscall"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// currentPlace returns the WAL location of the last logged commit. If the open file is a copy of the one from which
// that commit was read, and has a copy of its WAL, the result refers to the open file.
func (d *Database) currentPlace(ctx context.Context, last walstream.Header) (walstream.Place, error) {
	p, table := last.Place, d.tableAt(last.Post)
	was := sqlitedb.Identity{BootID: p.BootID, Device: p.Device, Inode: p.Inode}
	if table == nil || was.SameFile(d.File.Identity()) {
		return p, nil
	}
	if same, err := d.hasWALOf(ctx, p); err != nil || !same {
		return p, err
	}
	if wrong, err := capture.Below(ctx, d.File, p.Frame, table, math.MaxUint32); err != nil || len(wrong) > 0 {
		return p, err
	}
	// The main file may still hold an operator's changes in the pages that the WAL hides. That is ruled out if the
	// WAL is a copy too, or if the main file alone is a logged state.
	if born, _ := birthTime(d.File.Wal().Name()); !born.After(last.Time) {
		if logged, err := d.mainFileLogged(ctx); err != nil || !logged {
			return p, err
		}
	}
	return d.File.Place(p.Salt, p.Frame, p.FrameCk), nil
}

// hasWALOf reports whether the open WAL is the one to which p refers, or a copy of it.
func (d *Database) hasWALOf(ctx context.Context, p walstream.Place) (bool, error) {
	header, err := d.File.Header(ctx)
	return err == nil && header.Salt != sqlitefile.Salt{} && header.Salt == p.Salt, err
}

// mainFileLogged reports whether the main file, without its WAL, has the content of a logged commit.
func (d *Database) mainFileLogged(ctx context.Context) (bool, error) {
	sum, page := walstream.ChecksumFlag, make([]byte, d.File.PageSize())
	for no := uint32(1); ctx.Err() == nil; no++ {
		if _, err := d.File.Main().ReadAt(page, int64(no-1)*int64(len(page))); errors.Is(err, io.EOF) {
			return d.inLog(sum), nil
		} else if err != nil {
			return false, fmt.Errorf("read page %d of %s: %w", no, d.Path, err)
		}
		if no != sqlitefile.LockBytePage(uint32(len(page))) {
			sum = sum.XOR(pagesum.Page(no, page))
		}
	}
	return false, ctx.Err()
}

// isCopiedReplica reports whether the closed file at the path is fenced and has the content of a logged commit.
func (d *Database) isCopiedReplica(ctx context.Context) bool {
	if !d.logged() || d.Missing() {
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
	snapshot, err := file.RecentSnapshot(ctx)
	if err != nil {
		return false
	}
	defer snapshot.Close()
	found, err := capture.Scan(ctx, snapshot, pagesum.New(file.PageSize()))
	return err == nil && found.Marked && d.inLog(found.Update().Checksum())
}

// inLog reports whether the log shows that the database once had the given checksum.
func (d *Database) inLog(sum walstream.Checksum) bool {
	at, err := d.TXLog.FindChecksum(d.Name, sum)
	return err == nil && !at.IsZero()
}

// strayWAL reports whether the open WAL is left over from a file that the open database file has replaced.
func (d *Database) strayWAL(ctx context.Context) (bool, error) {
	last, _ := d.TXLog.LastHeader(d.Name)
	same, err := d.hasWALOf(ctx, last.Place)
	if err != nil {
		return false, err
	}
	if !same || last.Place.Inode == d.File.Identity().Inode {
		return sqlitefile.Stray(d.File.Files())
	}
	place, err := d.currentPlace(ctx, last)
	if _, disk := errors.AsType[syscall.Errno](err); disk || ctx.Err() != nil {
		return false, errors.Join(err, ctx.Err())
	}
	// Any other error shows that the two files do not form a database.
	return place == last.Place, nil
}

// removeStrayWAL takes a stray WAL away from the database file. If the WAL may have commits that the log lacks, it
// is only renamed. They cannot be quarantined, because they are readable only together with the previous file.
func (d *Database) removeStrayWAL(ctx context.Context) error {
	d.Logger.Warn("removing the previous file's WAL from the new file", "database", d.Name, "path", d.Path)
	// Only lsnode has written the WAL of a replica.
	if replica, _ := d.replica.Previous(); replica.IsZero() && !d.walLogged(ctx) {
		aside := d.newAsidePath() + "-wal"
		if err := os.Rename(d.File.Wal().Name(), aside); err != nil {
			return ignore(err, os.ErrNotExist)
		}
		d.reportAsideWAL(aside)
	}
	return d.File.RemoveWAL()
}

func (d *Database) reportAsideWAL(path string) {
	d.Logger.Error("the previous file's WAL may have commits that the cluster does not have; "+
		"to read them, give that file the same name without -wal", "database", d.Name, "wal", path)
}

// linkWAL gives the WAL a second name if a writable database file was renamed. The WAL must leave its path before
// its commits are quarantined, which can fail, and a link needs no free space. The WAL of a deleted file is unreadable.
func (d *Database) linkWAL() {
	if d.walLink != "" || d.walRetained || d.File.AtPath() || !d.replica.Record().Open {
		return
	}
	var file syscall.Stat_t
	if syscall.Fstat(int(d.File.Main().Fd()), &file) != nil || file.Nlink == 0 {
		return
	}
	wal, link := d.File.Wal(), d.newAsidePath()+"-wal"
	open, _ := wal.Stat()
	if named, err := os.Stat(wal.Name()); err == nil && os.SameFile(open, named) && os.Link(wal.Name(), link) == nil {
		d.walLink = link
	}
}

// walLogged reports whether the newest image of each page in the WAL is known to equal the logged one.
func (d *Database) walLogged(ctx context.Context) bool {
	header, err := d.File.Header(ctx)
	size, seen := d.File.PageSize(), map[uint32]bool{}
	page := make([]byte, size)
	for frame := header.MaxFrame; frame > 0 && err == nil; frame-- {
		if no := d.File.Index().PageNo(frame); !seen[no] && no <= header.PageCount {
			seen[no] = true
			_, err = d.File.Wal().ReadAt(page, sqlitefile.FrameOffset(frame, size)+sqlitefile.FrameHeaderSize)
			if pagesum.Page(no, page) != d.Table.Get(no) {
				return false
			}
		}
	}
	return err == nil
}
