package restore

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Options configures the execution of a plan.
type Options struct {
	// Parallelism is the number of concurrent workers that download and decode pages. The default is 6 and the
	// maximum is 16.
	Parallelism int
	// Mark is the value for byte 18 of page 1, SQLite's write version, which can make the file read-only. By
	// default the archived value is kept, which is [sqlitefile.MarkWAL] in lsnode's archives.
	Mark byte
	// Sums, if not nil, receives the checksum of every page written. For page 1, this is the checksum of the
	// page as archived, even if the restore changes its header. Sums is called concurrently and in no
	// particular order. [pagesum.Table.Set] is suitable.
	Sums func(no uint32, sum walstream.Checksum)
	// Progress, if not nil, receives progress updates, from one goroutine at a time.
	Progress func(Progress)
}

const (
	defaultParallelism = 6
	maxParallelism     = 16
	// maximum size in bytes of a chunk, the run of compressed pages that a worker downloads in one request
	chunkSize = 2 << 20
)

func (o Options) withDefaults() Options {
	if o.Parallelism <= 0 {
		o.Parallelism = defaultParallelism
	}
	o.Parallelism = min(o.Parallelism, maxParallelism)
	return o
}

// Progress reports how much of a restore is complete.
type Progress struct {
	Objects, AllObjects int
	Bytes, AllBytes     int64 // object bytes read so far, and in total
}

// Result describes a completed restore.
type Result struct {
	Position walstream.Position // The position of the restored database. Its epoch is 0 for a Litestream replica.
	Time     time.Time          // commit time at Position
	PageSize uint32             // bytes
	Pages    uint32
	Objects  int   // number of objects read
	Bytes    int64 // total size of the objects read
}

// Write executes a restore plan. It writes each page of the database once, at its offset in w, except for
// SQLite's unused lock-byte page. The contents of w must not be trusted unless Write returns nil.
//
// For an incremental plan, Write writes only the changed pages. Those are not enough to compute the database
// checksum, so the result carries the checksum that the archive records, if any.
//
// Errors wrap [ErrMissing], [ErrDamaged] or [ErrReadFailed] and name the object, or come from ctx or w.
func Write(ctx context.Context, st store.Store, p *Plan, w io.WriterAt, o Options) (Result, error) {
	if p.stallLimit > 0 {
		st = stallGuard{st, p.stallLimit}
	}
	e := &execution{store: st, plan: p, w: w, options: o.withDefaults(),
		progress: Progress{AllObjects: len(p.Steps), AllBytes: p.Bytes()}}
	result, err := e.run(ctx)
	if err != nil {
		return Result{}, fmt.Errorf("restore %s: %w", p.name(), err)
	}
	return result, nil
}

func (p *Plan) name() string {
	if p.Database == "" {
		return "replica"
	}
	return p.Database
}

// execution holds the state of one running restore. One goroutine picks the newest version of each page, while
// others download and decompress the data.
type execution struct {
	store   store.Store
	plan    *Plan
	w       io.WriterAt
	options Options

	// The plan's last object, which determines the database size. It is set before any worker receives a task.
	newest  *opened
	claimed bitmap
	content atomic.Uint64 // XOR of the checksums of the pages written

	mu       sync.Mutex
	progress Progress
}

func (e *execution) run(ctx context.Context) (Result, error) {
	g, ctx := errgroup.WithContext(ctx)
	tasks := make(chan task)
	for range e.options.Parallelism {
		g.Go(func() error { return e.work(ctx, tasks) })
	}
	g.Go(func() error {
		defer close(tasks)
		return e.claim(ctx, tasks)
	})
	if err := g.Wait(); err != nil {
		return Result{}, err
	}
	return e.result()
}

// execution.claim decides which archive object supplies each page of the restored database: the newest one that
// contains the page. It visits the objects from newest to oldest, and sends them in chunks to the tasks
// channel. Worker goroutines then write the chosen pages.
func (e *execution) claim(ctx context.Context, tasks chan<- task) error {
	prefetched := newPrefetcher(ctx, e.store, e.plan.Steps, e.options.Parallelism)
	defer prefetched.stop()
	var newer *opened
	for range e.plan.Steps {
		o, done, err := prefetched.next()
		if err != nil {
			return err
		}
		if err := e.checkOrder(o, newer); err != nil {
			return err
		}
		newer = o
		work, err := e.claimObject(ctx, o, done)
		if err != nil {
			return err
		}
		for i := range work.index.Chunks {
			select {
			case tasks <- task{work, i}:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return e.complete()
}

// checkedFile checks the free space before each write, for a file that fits only if the file system compresses it.
type checkedFile struct{ file *os.File }

// WriteAt implements [io.WriterAt].
func (f checkedFile) WriteAt(p []byte, off int64) (int, error) {
	if err := space.CheckWrite(f.file, int64(len(p))); err != nil {
		return 0, err
	}
	return f.file.WriteAt(p, off)
}

// A restore processes archive objects from newest to oldest. checkOrder verifies that object o has the same
// page size as the newer object processed just before it, and that their database checksums connect. For the
// first object, the second argument is nil, and o is saved in e.newest.
func (e *execution) checkOrder(o, newer *opened) error {
	if newer == nil {
		e.newest = o
		if o.header.Commit == 0 {
			return objectError(o.step, fmt.Errorf("%w: the database has no pages", ltxfile.ErrCorrupt))
		}
		// A replica's restore is retried automatically, and would fill the disk each time.
		if file, ok := e.w.(*os.File); ok && e.options.Mark == sqlitefile.MarkFenced {
			dir := filepath.Dir(file.Name())
			err := space.Check(dir, int64(o.header.Commit)*int64(o.header.PageSize))
			if err == nil || !space.Compresses(dir) {
				return err
			}
			e.w = checkedFile{file}
		}
		return nil
	}
	if o.header.PageSize != newer.header.PageSize {
		return objectError(o.step, fmt.Errorf("%w: page size is %d, but %d in %s", ltxfile.ErrCorrupt, o.header.PageSize,
			newer.header.PageSize, newer.step.Key()))
	}
	return adjacent(o.step, o.contents, newer.step, newer.contents)
}

// The adjacent function checks that segment b starts with the database checksum at which a ends. It skips the
// check if their TXIDs are not consecutive or a checksum is unknown.
func adjacent(a Step, before layout.Contents, b Step, after layout.Contents) error {
	if b.Min != a.Max+1 || !before.Recorded() || !after.Recorded() || before.Post == after.Pre {
		return nil
	}
	return fmt.Errorf("%w: %s ends with checksum %s, but %s starts with %s", ErrDamaged, a.Key(), before.Post, b.Key(),
		after.Pre)
}

// claimObject reads an object's page index and decides which pages to restore from it. It skips pages that a
// newer object contains or that were later truncated.
//
// An object's checksum is normally verified later, once its pages have been processed. An object without pages
// has no such later step, so claimObject verifies it immediately.
func (e *execution) claimObject(ctx context.Context, o *opened, done func()) (*objectWork, error) {
	work := &objectWork{opened: o, done: done}
	size := e.newest.header.Commit
	chunk := int64(chunkSize)
	if o.data != nil {
		chunk = o.step.Size
	}
	index, err := o.index(ctx, e.store, chunk, func(chunk int, no uint32) {
		if chunk == len(work.owned) {
			work.owned = append(work.owned, bitmap{})
			work.pages = 0
		}
		claimed := no <= size && e.claimed.add(no)
		work.owned[chunk].set(work.pages, claimed)
		work.pages++
	})
	if err != nil {
		return nil, err
	}
	work.index, work.sums = index, make([]ltxfile.Sums, len(index.Chunks))
	work.left.Store(int64(len(index.Chunks)))
	e.addProgress(o.step.Size-index.FramesLength(), 0)
	if len(index.Chunks) == 0 {
		return work, e.finish(work)
	}
	return work, nil
}

// complete checks that a full restore has found every page of the database in the archive, apart from SQLite's
// unused lock-byte page. An update of an existing replica needs only the changed pages, so it is not checked.
func (e *execution) complete() error {
	if e.plan.After != 0 {
		return nil
	}
	pages, lockByte := e.newest.header.Commit, sqlitefile.LockBytePage(e.newest.header.PageSize)
	for no := uint32(1); no <= pages && no != 0; no++ {
		if no != lockByte && !e.claimed.has(no) {
			return fmt.Errorf("%w: page %d of %d is not in any object from %s to %s",
				ErrDamaged, no, pages, e.plan.Steps[0].Key(), e.newest.step.Key())
		}
	}
	return nil
}

// finish verifies and releases an object after its last chunk has been processed.
func (e *execution) finish(work *objectWork) error {
	if err := work.verify(work.index, work.sums); err != nil {
		return err
	}
	work.done()
	e.addProgress(0, 1)
	return nil
}

// addProgress updates the progress counters and reports them.
func (e *execution) addProgress(bytes int64, objects int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.progress.Bytes += bytes
	e.progress.Objects += objects
	if e.options.Progress != nil {
		e.options.Progress(e.progress)
	}
}

// result builds the Result. For a full restore it first compares the computed database checksum with the one
// that the archive records, if any.
func (e *execution) result() (Result, error) {
	o := e.newest
	position := o.position()
	if e.plan.After == 0 {
		sum := walstream.ChecksumFlag | walstream.Checksum(e.content.Load())
		if o.contents.Recorded() && sum != position.Checksum {
			return Result{},
				fmt.Errorf("%w: the database restored from %s to %s has checksum %s, but the last object records %s",
					ErrDamaged, e.plan.Steps[0].Key(), o.step.Key(), sum, position.Checksum)
		}
		position.Checksum = sum
	}
	at := o.contents.Time
	if o.step.Folder.Litestream() {
		at = o.header.Time
	}
	return Result{
		Position: position, Time: at, PageSize: o.header.PageSize, Pages: o.header.Commit,
		Objects: e.progress.Objects, Bytes: e.progress.Bytes,
	}, nil
}
