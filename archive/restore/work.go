package restore

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// objectWork tracks the download of one object and records which of its pages to write.
type objectWork struct {
	*opened
	index *ltxfile.Index
	// Bitmaps that mark which of this object's pages belong in the restored database, one bitmap per chunk.
	// Pages that were later overwritten or truncated are not marked.
	owned []bitmap
	pages uint32         // Number of index entries read so far for the current chunk.
	sums  []ltxfile.Sums // checksums of each chunk, set by the worker that processes it
	left  atomic.Int64   // number of unprocessed chunks
	// Call the done function after this archive object has been processed and verified. A restore limits how
	// many objects it has open, and the call frees this object's slot.
	done func()
}

// task asks a worker to download and decode one chunk, a range of an object's pages.
type task struct {
	work  *objectWork
	chunk int
}

// worker holds the buffers for processing one chunk at a time.
type worker struct {
	e      *execution
	frames *ltxfile.Frames
	buf    []byte // the downloaded bytes of the current chunk
	page   []byte // scratch space for pages that are decoded only to verify the object
	run    run
}

// work processes tasks until the channel is closed or a task fails.
func (e *execution) work(ctx context.Context, tasks <-chan task) error {
	w := &worker{e: e}
	for t := range tasks {
		if err := w.do(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

func (w *worker) do(ctx context.Context, t task) error {
	o, c := t.work, t.work.index.Chunks[t.chunk]
	data, err := o.chunk(ctx, w.e.store, c, w.buf)
	if err != nil {
		return objectError(o.step, err)
	}
	if o.data == nil {
		w.buf = data
	}
	if w.frames == nil {
		w.frames = ltxfile.NewFrames(o.header)
		w.page = make([]byte, o.header.PageSize)
		w.run = newRun(w.e.w, w.e.newest.header)
	}
	if err := w.frames.Open(o.header, c, data); err != nil {
		return objectError(o.step, err)
	}
	for i := uint32(0); ; i++ {
		no, err := w.frames.Next()
		if err != nil {
			return objectError(o.step, err)
		}
		if no == 0 {
			break
		}
		if err := w.processPage(o.step, no, o.owned[t.chunk].has(i)); err != nil {
			return err
		}
	}
	if err := w.run.flush(); err != nil {
		return err
	}
	if o.sums[t.chunk], err = w.frames.Close(); err != nil {
		return objectError(o.step, err)
	}
	w.e.addProgress(c.Length, 0)
	if o.left.Add(-1) == 0 {
		return w.e.finish(o)
	}
	return nil
}

// processPage decompresses one page of a segment or snapshot. If the boolean is true, the page goes into the
// restored database. Otherwise it is obsolete, and is decoded only for checksum verification.
func (w *worker) processPage(step Step, no uint32, owned bool) error {
	dst := w.page
	if owned {
		var err error
		if dst, err = w.run.reserve(no); err != nil {
			return err
		}
	}
	sum, err := w.frames.Page(dst)
	if err != nil {
		return objectError(step, err)
	}
	if !owned {
		return nil
	}
	if no == 1 {
		sum = pagesum.Page(1, dst)
		if w.e.options.Mark != 0 {
			sqlitefile.SetMark(dst, w.e.options.Mark)
		}
	}
	w.e.addContent(sum)
	if w.e.options.Sums != nil {
		w.e.options.Sums(no, sum)
	}
	return nil
}

// addContent adds a page's checksum to the database checksum.
func (e *execution) addContent(sum walstream.Checksum) {
	for {
		old := e.content.Load()
		if e.content.CompareAndSwap(old, old^uint64(sum)) {
			return
		}
	}
}

// run buffers consecutive pages so that they can be written in one call.
type run struct {
	w        io.WriterAt
	pageSize int
	first    uint32 // number of the first page in buf
	buf      []byte
}

// runSize is the maximum size of one write, in bytes.
const runSize = 512 << 10

func newRun(w io.WriterAt, h ltxfile.Header) run {
	size := min(runSize, int64(h.PageSize)*int64(h.Commit))
	return run{w: w, pageSize: int(h.PageSize), buf: make([]byte, 0, size)}
}

// reserve returns the buffer space for the page with the given number. It flushes first if the buffer is full
// or the page does not directly follow the buffered ones.
func (r *run) reserve(no uint32) ([]byte, error) {
	n := len(r.buf)
	if n == cap(r.buf) || n > 0 && no != r.first+uint32(n/r.pageSize) {
		if err := r.flush(); err != nil {
			return nil, err
		}
		n = 0
	}
	if n == 0 {
		r.first = no
	}
	r.buf = r.buf[:n+r.pageSize]
	return r.buf[n:], nil
}

func (r *run) flush() error {
	if len(r.buf) == 0 {
		return nil
	}
	offset := int64(r.first-1) * int64(r.pageSize)
	var err error
	// For a large batch of consecutive pages, start writeback to disk now, while downloads continue. That
	// leaves less for the final fsync.
	if file, is := r.w.(*os.File); is && len(r.buf) >= runSize/8 {
		err = durable.WriteThrough(file, r.buf, offset)
	} else {
		_, err = r.w.WriteAt(r.buf, offset)
	}
	r.buf = r.buf[:0]
	if err != nil {
		return fmt.Errorf("write pages starting at %d: %w", r.first, err)
	}
	return nil
}
