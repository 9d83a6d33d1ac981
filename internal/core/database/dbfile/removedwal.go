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
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// errFilesChanged ends a rescue, because an operator may have put a backup in place.
var errFilesChanged = errors.New("the database's files have changed during the rescue of its WAL")

// blindRetry is how often a rescue is repeated although the free space has not grown. A quota may have been raised.
const blindRetry = 30 * time.Second

// A walRescue completes the checkpoint of a WAL that is intact but has lost its name. Clients must be locked out. It is
// not safe for concurrent use.
//
// The WAL ends with this process, so a crash during the copy would leave a torn main file. The pages therefore go first
// into a journal, which is a new WAL with one transaction. If the disk has no room for the journal, the copy takes that
// risk, because the commits are otherwise certain to be lost.
type walRescue struct {
	in       *inspector
	endReads func() // ends this node's own reads of the database
	header   sqlitefile.IndexHeader
	// offsets locates the pages to copy. They are verified only once, because freeing space destroys the other frames.
	offsets map[uint32]int64
	newest  []int64 // the sorted offsets of those pages, and of the newest images that are already checkpointed
	// matchesLog is set if each page either equals the logged one, or belongs to a later commit.
	matchesLog bool

	main    sqlitedb.Written // the main file after the rescue's own last change
	punched bool             // the superseded frames are freed
	// These fields describe the last attempt, if it found the disk full.
	failedAt time.Time
	free     int64
}

// newWALRescue verifies the open WAL. It returns nil if there is nothing to copy, the frames are damaged, or a WAL is at
// the path. main is the state in which the caller has verified the main file.
func newWALRescue(in *inspector, main sqlitedb.Written, endReads func()) *walRescue {
	header, ok := in.file.Index().Header()
	copied := in.file.Index().Backfill()
	r := &walRescue{in: in, endReads: endReads, header: header, main: main}
	if !ok || copied >= header.MaxFrame || r.walAtPath() || !in.framesIntact(header, copied, header.MaxFrame) {
		return nil
	}
	r.offsets = maps.Collect(in.newestImages(header, copied))
	r.newest = slices.Sorted(maps.Values(maps.Collect(in.newestImages(header, 0))))
	r.matchesLog = in.imagesValid(header, maps.All(r.offsets))
	return r
}

func (r *walRescue) journalPath() string { return r.in.file.Wal().Name() }

// walAtPath reports whether there is a WAL that SQLite would replay over the copied pages.
func (r *walRescue) walAtPath() bool {
	wal, err := os.Stat(r.journalPath())
	return err == nil && wal.Size() > 0
}

func (r *walRescue) mainChanged() bool {
	now, err := r.in.file.Written()
	return err != nil || now != r.main || !r.in.file.OwnsWALPath()
}

// try copies the pages. If the disk is full, it can be called again. An attempt briefly takes all free space, so it is
// repeated only if it has a chance, or if insist is set.
func (r *walRescue) try(insist bool) error {
	if r.mainChanged() || r.walAtPath() {
		return errFilesChanged
	}
	dir := filepath.Dir(r.journalPath())
	if free, _ := space.Free(dir); !insist && time.Since(r.failedAt) < blindRetry && free <= r.free && !r.freeSuperseded() {
		return unix.ENOSPC
	}
	err := r.copy()
	if space.Full(err) {
		r.failedAt = time.Now()
		r.free, _ = space.Free(dir)
	}
	return err
}

func (r *walRescue) copy() error {
	if err := r.withRoom(func() error { return r.writeMain(r.allocate) }); err != nil {
		return err
	}
	journalErr := r.withRoom(r.createJournal)
	if journalErr != nil && (!space.Full(journalErr) || copiesOnWrite(r.in.file.Main().Name())) {
		return journalErr
	}
	err := r.writeMain(func() error { return copyPages(r.in.file.Files(), maps.All(r.offsets), r.header.PageCount) })
	switch {
	case journalErr != nil:
		return err
	case space.Full(err):
		return nil // The journal stays as the database's WAL.
	case err != nil && !errors.Is(err, errFilesChanged):
		return err
	}
	return errors.Join(err, durable.Remove(r.journalPath()))
}

// writeMain calls write unless another process has changed the main file.
func (r *walRescue) writeMain(write func() error) error {
	if r.mainChanged() {
		return errFilesChanged
	}
	writeErr := write()
	now, err := r.in.file.Written()
	r.main = now
	return errors.Join(writeErr, err)
}

// createJournal creates a durable WAL with the pages. After an error, it leaves no file behind.
func (r *walRescue) createJournal() (err error) {
	if r.walAtPath() {
		return errFilesChanged
	}
	path := r.journalPath()
	main, err := r.in.file.Main().Stat()
	if err != nil {
		return err
	}
	_ = os.Remove(path) // A client may have created an empty WAL. If it stays, the next call fails.
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			_ = os.Remove(path) // SQLite ignores an incomplete journal, and a complete one is correct.
		}
	}()
	if err := durable.TakeOver(f, main); err != nil {
		return err
	}
	if err := r.writeAsOneCommit(f); err != nil {
		return err
	}
	if err := vdisk.Fdatasync(f); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	return durable.SyncDir(filepath.Dir(path))
}

// writeAsOneCommit writes the content of the journal.
func (r *walRescue) writeAsOneCommit(to io.Writer) error {
	header, offsets := r.header, r.offsets
	wal := sqlitefile.WALHeader{PageSize: header.PageSize, Salt: sqlitefile.Salt{rand.Uint32(), rand.Uint32()}}
	pending, sum := wal.Append(nil)
	out := bufio.NewWriterSize(to, 256<<10)
	page := make([]byte, header.PageSize)
	for i, no := range slices.Sorted(maps.Keys(offsets)) {
		if _, err := r.in.file.Wal().ReadAt(page, offsets[no]); err != nil {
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
