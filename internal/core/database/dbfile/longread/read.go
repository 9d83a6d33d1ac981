// Package longread reads a snapshot of a database for hours without obstructing the application's checkpoints. It
// never opens or closes the database's files, which would drop this process's locks.
package longread

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/diskpace"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	pollInterval = 50 * time.Millisecond
	readAhead    = diskpace.Window
	// maxWALGrowth is the growth from which a long read strains the WAL, however large the disk is.
	maxWALGrowth = 64 << 20
)

// Source is the database as a [Read] uses it.
type Source struct {
	Name, Path string
	Dir        string // for a temporary file
	// Snapshot keeps File and Table open. They are used only until it is closed.
	Snapshot *pull.Snapshot
	File     *sqlitedb.DB
	Table    *pagesum.Table
	// Flush passes all commits so far to [Group.Save]. It must not wait for a closing database, which waits for Snapshot.
	Flush func(context.Context) error
	// View starts a short read transaction. It may wait for a closing database, so it is called only after Snapshot is closed.
	View func(context.Context) (view *sqlitedb.Snapshot, done func() error, err error)
}

// Read is a snapshot for an upload, which can take hours or hang. It is safe for concurrent use.
//
// As soon as its read transaction makes the WAL grow or a checkpoint wait, it ends the transaction and continues with
// the [overwritten] pages. If that has failed the previous read, it keeps the transaction instead. Either way, it fails
// before the WAL fills its disk. A read with a transaction also fails when the database must close.
type Read struct {
	Position            walstream.Position
	Time                time.Time
	PageSize, PageCount uint32

	group    *Group
	src      Source
	ctx      context.Context // canceled by Close
	stop     context.CancelFunc
	watching sync.WaitGroup

	mu                vtime.Mutex
	snapshot          *pull.Snapshot // nil once it is closed
	overwritten       *overwritten   // replaces snapshot, or nil
	err               error          // why the pages cannot be read anymore
	strained, waiting bool           // see Observe
	ahead             []byte         // holds count pages, starting at first
	first, count      uint32
}

// Start starts a read, which takes over src.Snapshot. The caller must close the read.
func (g *Group) Start(ctx context.Context, src Source) (*Read, error) {
	s := src.Snapshot
	before, err := src.File.WALBytes()
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	r := &Read{Position: s.Position, Time: s.Time, PageSize: s.PageSize, PageCount: s.PageCount, group: g, src: src,
		snapshot: s, ahead: make([]byte, min(readAhead/s.PageSize, s.PageCount)*s.PageSize)}
	r.ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	r.watching.Go(func() {
		err := r.watch(before, !g.failed.Swap(false))
		if err == nil {
			err = r.continueWithoutTransaction(before)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.err = err
		r.closeSnapshotLocked()
	})
	return r, nil
}

func (r *Read) closeSnapshotLocked() {
	if r.snapshot != nil {
		_ = r.snapshot.Close() // the checksums decide whether the pages were read correctly
	}
	r.snapshot, r.strained, r.waiting = nil, false, false
}

// continueWithoutTransaction replaces the read transaction with the overwritten pages. It returns when the read must
// end, with the reason.
func (r *Read) continueWithoutTransaction(before int64) (why error) {
	g, s := r.group, r.snapshot
	o := &overwritten{sums: s.Sums, pageSize: r.PageSize, dir: r.src.Dir, slots: map[uint32]uint32{}}
	defer func() {
		g.failed.Store(o.failure() != nil)
		o.close(why)
	}()
	g.sets.Store(o, nil)
	defer g.sets.Delete(o)
	g.open.Add(1)
	defer g.open.Add(-1)
	// After this flush, capture limits checkpoints. The transaction supplies the pages of all earlier commits.
	if err := r.src.Flush(r.ctx); err != nil {
		return err
	}
	r.mu.Lock()
	o.forgive()
	for no := uint32(1); no <= r.PageCount; no++ {
		if !o.has(no, r.src.Table.Get(no)) {
			o.save(no, s.ReadPages)
		}
	}
	r.overwritten = o
	r.closeSnapshotLocked()
	r.mu.Unlock()
	for o.failure() == nil {
		select {
		case <-time.After(pollInterval):
		case <-r.ctx.Done():
			return fs.ErrClosed
		}
		if _, _, err := r.checkWAL(before); err != nil {
			return err
		}
	}
	return o.failure()
}

// readLocked reads consecutive pages.
func (r *Read) readLocked(first uint32, buf []byte) error {
	if r.snapshot != nil {
		return r.snapshot.ReadPages(first, buf)
	}
	view, done, err := r.src.View(r.ctx)
	if err != nil {
		return err
	}
	if first <= view.PageCount() { // the pages beyond the present end count as overwritten
		err = view.ReadPages(first, buf[:min(uint32(len(buf))/r.PageSize, view.PageCount()-first+1)*r.PageSize])
	}
	// The view may include commits that are not shipped yet.
	if err = errors.Join(err, done(), r.src.Flush(r.ctx)); err != nil {
		return err
	}
	return r.overwritten.restore(first, buf)
}

// watch returns when the read transaction must end. The error is nil if the read can continue without it, which needs
// mayContinue. before is the size of the WAL at the start of the read.
func (r *Read) watch(before int64, mayContinue bool) error {
	for {
		select {
		case <-time.After(pollInterval):
		case <-r.ctx.Done():
			return fs.ErrClosed
		}
		if r.group.closing.Load() {
			return fmt.Errorf("read %s: %w", r.src.Name, pull.ErrUnknownDatabase)
		}
		size, free, err := r.checkWAL(before)
		_, copying, copyErr := sqlitefile.Holder(r.src.File.Shm(), sqlitefile.LockCheckpoint)
		_, writing, writeErr := sqlitefile.Holder(r.src.File.Shm(), sqlitefile.LockWrite)
		if err := errors.Join(err, copyErr, writeErr); err != nil {
			return err
		}
		if mayContinue && (size > before || copying && writing) {
			return nil
		}
		r.mu.Lock()
		r.strained, r.waiting = size-before > maxWALGrowth || size > before && size > free/4, copying && writing
		r.mu.Unlock()
	}
}

// checkWAL returns the size of the WAL and the free space on its disk. It fails if the WAL has grown beyond before, and
// uses more space than it leaves free. That applies to the whole WAL, or else each retry would take half of the rest.
func (r *Read) checkWAL(before int64) (size, free int64, err error) {
	path := symlink.Target(r.src.Path) // the database may be closed, so its descriptors are not available
	if wal, err := os.Stat(path + "-wal"); err == nil {
		size = wal.Size()
	}
	free, known := space.Free(path)
	if !known {
		free = math.MaxInt64
	}
	if size > before && size > free {
		err = fmt.Errorf("the WAL of %s has grown to %d MB during the snapshot, and its disk has only %d MB free; "+
			"free some space there, or pause heavy writes until the snapshot is archived", r.src.Path, size>>20, free>>20)
	}
	return size, free, err
}

// Observe reports whether the read has let the WAL grow much, whether another process holds the locks of a checkpoint
// that waits for readers, and whether the read has failed.
func (r *Read) Observe() (strained, waiting bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.strained, r.waiting, r.err
}

// Buffered reports whether [Read.ReadPage] has a page without reading ahead from there.
func (r *Read) Buffered(no uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return no >= r.first && no < r.first+r.count
}

// ReadPage copies a page into dst. It reads ahead, so ascending order is fastest.
func (r *Read) ReadPage(no uint32, dst []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return r.err
	}
	if no < r.first || no >= r.first+r.count {
		r.first, r.count = no, min(uint32(len(r.ahead))/r.PageSize, r.PageCount-no+1)
		if err := r.readLocked(no, r.ahead[:r.count*r.PageSize]); err != nil {
			r.count = 0
			return err
		}
	}
	copy(dst, r.ahead[(no-r.first)*r.PageSize:])
	return nil
}

// Close ends the read.
func (r *Read) Close() error {
	r.stop()
	r.watching.Wait()
	return nil // the checksums decide whether the pages were read correctly
}
