package capture

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// errFrames is wrapped by errors about WAL frames that do not match the wal-index.
var errFrames = fmt.Errorf("the %w", sqlitefile.ErrWALDiffers)

// walPoint is a location in the WAL, between two frames. The salt changes with each WAL restart, so it
// identifies the WAL to which the frame number refers.
type walPoint struct {
	salt sqlitefile.Salt
	// frame is the number of the last frame before this location, or 0 at the start of the WAL.
	frame uint32
	// cksum is the WAL's running checksum up to this location. It is undefined at the start of the WAL.
	cksum sqlitefile.Cksum
}

func pointAt(h sqlitefile.IndexHeader) walPoint { return walPoint{h.Salt, h.MaxFrame, h.Cksum} }

// pageRef identifies a page of a batch and the location of its newest image.
type pageRef struct {
	no    uint32
	frame uint32 // WAL frame that holds the page; 0 if the page is in the database file
	sum   walstream.Checksum
}

// batch holds the changes made by the commits between two locations in the WAL. If its page images are not in
// memory, they are read from the WAL on demand, and the batch is valid only until the WAL restarts.
type batch struct {
	db *sqlitedb.DB
	to walPoint
	// commits counts the application's commits. It excludes the commits that lsnode itself makes to switch the
	// database between read-only and writable.
	commits   int
	pageCount uint32 // database size after the batch
	// minPageCount is the smallest size, in pages, that the database had after any commit in this batch.
	minPageCount uint32
	// marked is true if these commits leave the database marked as read-only in its header.
	marked   bool
	refs     []pageRef // one per page, sorted by page number
	images   []byte    // page images in the order of refs, if inMemory
	inMemory bool
	// unsealed is true if some frames were committed without checksums, which SQLite up to 3.49 can do. Crash
	// recovery would discard such frames.
	unsealed bool
	// sealed describes the WAL at the batch's last commit before any such frame. It is zero if there is no such commit.
	sealed sqlitefile.IndexHeader
	frames *frames
	// seen is when capture found the commits, and dated is set if they were recent then.
	seen  time.Time
	dated bool
}

// reader reads batches from the WAL, reusing its buffers from one batch to the next.
type reader struct {
	db     *sqlitedb.DB
	memory int // limit on the bytes of page images held in memory
	batch  batch
	frames frames
	page   []byte // scratch page, allocated on first use by buffer
}

func newReader(db *sqlitedb.DB, memory int) *reader {
	return &reader{db: db, memory: memory, frames: frames{db: db}}
}

// buffer returns a shared scratch buffer of one page.
func (r *reader) buffer() []byte {
	if r.page == nil {
		r.page = make([]byte, r.db.PageSize())
	}
	return r.page
}

// releaseBuffers frees all buffers. No batch may be in use.
func (r *reader) releaseBuffers() { r.batch, r.frames, r.page = batch{}, frames{db: r.db}, nil }

// read returns the changes committed to the WAL since the given location. h is the current wal-index header,
// and oldCount is the database's page count at the starting location.
//
// The result is valid until the next call. The caller must hold a read lock that keeps the frames in the WAL.
func (r *reader) read(from walPoint, oldCount uint32, h sqlitefile.IndexHeader) (*batch, error) {
	b := &r.batch
	*b = batch{
		db: r.db, to: pointAt(h), minPageCount: math.MaxUint32, pageCount: oldCount,
		refs: b.refs[:0], images: b.images[:0], inMemory: true, frames: &r.frames,
	}
	r.frames.reset()
	first := from.frame + 1
	if from.salt != h.Salt {
		first = 1
	}
	if first > h.MaxFrame {
		return b, nil
	}
	if err := r.scanFrames(b, first, h); err != nil {
		return nil, err
	}
	b.dedupe()
	if err := r.addGrownPages(b, oldCount); err != nil {
		return nil, err
	}
	return b, r.load(b)
}

// scanFrames validates the frames in the range [first, h.MaxFrame], adds a pageRef for each to b, and counts
// the commits.
func (r *reader) scanFrames(b *batch, first uint32, h sqlitefile.IndexHeader) error {
	var s commitScan
	for frame := first; frame <= h.MaxFrame; frame++ {
		raw, err := r.frames.get(frame, h.MaxFrame)
		if err != nil {
			return err
		}
		f := sqlitefile.ParseFrameHeader(raw)
		if err := checkFrame(f, frame, h); err != nil {
			return err
		}
		s.add(f, raw[sqlitefile.FrameHeaderSize:])
		b.refs = append(b.refs, pageRef{no: f.PageNo, frame: frame})
		b.unsealed = b.unsealed || f.Unsealed()
		if f.IsCommit() {
			b.minPageCount = min(b.minPageCount, f.PageCount)
		}
		if f.IsCommit() && !b.unsealed && !s.marked {
			b.sealed = h
			b.sealed.MaxFrame, b.sealed.PageCount, b.sealed.Cksum = frame, f.PageCount, f.Cksum
		}
	}
	b.pageCount, b.commits, b.marked = h.PageCount, s.commits, s.marked
	return nil
}

func frameHeader(db *sqlitedb.DB, frame uint32) (sqlitefile.FrameHeader, error) {
	var b [sqlitefile.FrameHeaderSize]byte
	if err := readWAL(db, b[:], sqlitefile.FrameOffset(frame, db.PageSize())); err != nil {
		return sqlitefile.FrameHeader{}, fmt.Errorf("read frame %d: %w", frame, err)
	}
	return sqlitefile.ParseFrameHeader(b[:]), nil
}

// checkFrame verifies that the frame header f is consistent with the wal-index header h. The no argument is the
// frame's number.
func checkFrame(f sqlitefile.FrameHeader, no uint32, h sqlitefile.IndexHeader) error {
	switch {
	case f.Salt != h.Salt && !f.Unsealed():
		return fmt.Errorf("%w: frame %d has salts %08x, want %08x", errFrames, no, f.Salt, h.Salt)
	case f.PageNo == 0:
		return fmt.Errorf("%w: frame %d has no page", errFrames, no)
	case no == h.MaxFrame && (f.Cksum != h.Cksum && !f.Unsealed() || f.PageCount != h.PageCount || !f.IsCommit()):
		return fmt.Errorf("%w: frame %d is the last frame in the wal-index but is not a commit frame", errFrames, no)
	}
	return nil
}

// commitScan counts the application's commits in a sequence of WAL frames. It skips the commits with which
// lsnode makes the database read-only or writable. Such a commit consists of page 1 alone, and sets or clears a
// flag in the database header.
type commitScan struct {
	commits int
	frames  int // frames so far in the current transaction
	// marked is true if the last scanned version of page 1 says that the database is read-only. lsnode sets
	// that flag through the write version in the SQLite file header.
	marked bool

	// prevPage1Sum is the checksum of page 1 before the first scanned frame, or 0 if unknown. It helps
	// recognize the commit in which lsnode clears the read-only flag in page 1. Checksums ignore that flag, so
	// such a commit leaves the checksum unchanged.
	//
	// The field is reset to 0 after the first frame that holds page 1.
	prevPage1Sum walstream.Checksum
}

func (s *commitScan) add(f sqlitefile.FrameHeader, page []byte) {
	s.frames++
	mark := false
	if f.PageNo == 1 {
		before := s.marked
		// lsnode makes a database writable by clearing a read-only flag in page 1. That commit must not count
		// as an application commit. Page checksums ignore the flag, so an unchanged checksum suggests that this
		// frame only cleared the flag.
		if s.prevPage1Sum != 0 {
			before, s.prevPage1Sum = pagesum.Page(1, page) == s.prevPage1Sum, 0
		}
		s.marked = sqlitefile.Mark(page) > sqlitefile.MarkWAL
		mark = s.marked || before
	}
	if f.IsCommit() {
		if !mark || s.frames != 1 {
			s.commits++
		}
		s.frames = 0
	}
}

// dedupe sorts b.refs by page number, keeps only the newest frame of each page, and drops pages beyond the
// end of the database.
func (b *batch) dedupe() {
	slices.SortFunc(b.refs, func(x, y pageRef) int {
		return cmp.Or(cmp.Compare(x.no, y.no), cmp.Compare(y.frame, x.frame))
	})
	b.refs = slices.CompactFunc(b.refs, func(x, y pageRef) bool { return x.no == y.no })
	end, _ := slices.BinarySearchFunc(b.refs, b.pageCount, func(r pageRef, count uint32) int {
		return cmp.Compare(uint64(r.no), uint64(count)+1)
	})
	b.refs = b.refs[:end]
}

// addGrownPages adds to b the pages by which the database grew but for which b has no WAL frame. This can
// happen when the database shrinks and then grows again. Such a page keeps its old content, from an earlier
// frame or the database file, and replicas need that content too.
func (r *reader) addGrownPages(b *batch, oldCount uint32) error {
	have := b.refs
	lock := sqlitefile.LockBytePage(r.db.PageSize())
	next := 0
	for no := uint64(min(b.minPageCount, oldCount)) + 1; no <= uint64(b.pageCount); no++ {
		for next < len(have) && uint64(have[next].no) < no {
			next++
		}
		if no == uint64(lock) || next < len(have) && uint64(have[next].no) == no {
			continue
		}
		frame, err := r.db.Index().Lookup(uint32(no), b.to.frame)
		if err != nil {
			return err
		}
		b.refs = append(b.refs, pageRef{no: uint32(no), frame: frame})
	}
	if len(b.refs) > len(have) {
		slices.SortFunc(b.refs, func(x, y pageRef) int { return cmp.Compare(x.no, y.no) })
	}
	return nil
}

// load reads the page images and computes their checksums. It keeps the images in memory if they fit.
func (r *reader) load(b *batch) error {
	size := int(r.db.PageSize())
	b.inMemory = len(b.refs)*size <= r.memory
	if b.inMemory {
		b.images = slices.Grow(b.images, len(b.refs)*size)[:len(b.refs)*size]
	}
	for i := range b.refs {
		e := &b.refs[i]
		buf := r.buffer()
		if b.inMemory {
			buf = b.images[i*size : (i+1)*size]
		}
		if err := b.image(i, buf); err != nil {
			return err
		}
		e.sum = pagesum.Page(e.no, buf)
	}
	return nil
}

// image reads the batch's i-th page into buf. If that is page 1, image clears lsnode's read-only flag in buf,
// because the page is checksummed and replicated without the flag.
func (b *batch) image(i int, buf []byte) error {
	e := b.refs[i]
	if e.frame == 0 {
		if err := readImage(b.db, e, buf); err != nil {
			return err
		}
	} else {
		last := i
		for !b.frames.has(e.frame) && last+1 < len(b.refs) && b.refs[last+1].frame == b.refs[last].frame+1 &&
			last-i < framesBytes/len(buf) {
			// Extend the read to the next page's frame, which is adjacent in the WAL. Bulk loads write pages in
			// order, so one read can fetch many pages.
			last++
		}
		raw, err := b.frames.get(e.frame, b.refs[last].frame)
		if err != nil {
			return err
		}
		copy(buf, raw[sqlitefile.FrameHeaderSize:])
	}
	if e.no == 1 {
		sqlitefile.Normalise(buf)
	}
	return nil
}

// readImage reads a page from its WAL frame, or from the database file if e.frame is 0. Data beyond the end
// of the file reads as zeros.
func readImage(db *sqlitedb.DB, e pageRef, buf []byte) error {
	if e.frame > 0 {
		off := sqlitefile.FrameOffset(e.frame, db.PageSize()) + sqlitefile.FrameHeaderSize
		if err := readWAL(db, buf, off); err != nil {
			return fmt.Errorf("read frame %d: %w", e.frame, err)
		}
		return nil
	}
	n, err := db.Main().ReadAt(buf, int64(e.no-1)*int64(db.PageSize()))
	if err != nil && err != io.EOF {
		return fmt.Errorf("read page %d: %w", e.no, err)
	}
	clear(buf[n:])
	return nil
}

// pages yields the newest image of each page in the batch.
func (b *batch) pages(yield func(walstream.Page, error) bool) {
	size := int(b.db.PageSize())
	var page []byte
	if !b.inMemory {
		page = make([]byte, size)
	}
	for i, e := range b.refs {
		data := page
		if b.inMemory {
			data = b.images[i*size : (i+1)*size : (i+1)*size]
		} else if err := b.image(i, data); err != nil {
			yield(walstream.Page{}, err)
			return
		}
		if !yield(walstream.Page{No: e.no, Data: data}, nil) {
			return
		}
	}
}
