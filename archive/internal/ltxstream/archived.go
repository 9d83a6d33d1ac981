package ltxstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

const (
	chunkBytes = 64 << 10
	// A download that starts within nearBytes of the previous one is twice as long, because transferring the gaps is
	// faster than more requests. It can reach maxWindow for the snapshot, and for all segments together.
	nearBytes = 1 << 20
	maxWindow = 8 << 20
	// indexBatch is the number of segments whose indexes are downloaded concurrently.
	indexBatch = 32
)

// Archived reads single pages of an archived state, in ascending order. It downloads the indexes in batches, newest
// first, until an object has the page. It cannot verify an object, so the caller must check the database's checksum.
type Archived struct{ objects []*object }

// object is the state of reading one archived object.
type object struct {
	store     store.Store
	step      restore.Step
	maxWindow int64
	window    []byte // the last download
	offset    int64  // where the window starts

	header ltxfile.Header
	frames *ltxfile.Frames // nil until the index is read
	pages  []uint32        // the pages that are not passed yet
	chunks []ltxfile.Chunk // the chunks that are not opened yet
	firsts []uint32        // the first page of each of those
}

// NewArchived returns a reader of the state that the steps of a restore plan lead to.
func NewArchived(s store.Store, steps []restore.Step) *Archived {
	a := new(Archived)
	for _, step := range steps {
		a.objects = append(a.objects, &object{store: s, step: step, maxWindow: maxWindow / int64(len(steps))})
	}
	a.objects[0].maxWindow = maxWindow
	return a
}

// Read reads a page into dst.
func (a *Archived) Read(ctx context.Context, no uint32, dst []byte) error {
	for i, o := range slices.Backward(a.objects) {
		if o.frames == nil {
			if err := a.readIndexes(ctx, i); err != nil {
				return fmt.Errorf("read page %d: %w", no, err)
			}
		}
		if found, err := o.read(ctx, no, dst); err != nil {
			return fmt.Errorf("read page %d from %s: %w", no, o.step.Key(), err)
		} else if found {
			return nil
		}
	}
	return fmt.Errorf("%w: no object has page %d", restore.ErrDamaged, no)
}

// readIndexes downloads the index of the object at position last, and those of the segments just before it. The snapshot's
// index is large, so it is downloaded only when it is needed.
func (a *Archived) readIndexes(ctx context.Context, last int) error {
	first := min(max(last+1-indexBatch, 1), last)
	group, ctx := errgroup.WithContext(ctx)
	for _, o := range a.objects[first : last+1] {
		if o.frames != nil {
			continue
		}
		group.Go(func() error {
			if err := o.readIndex(ctx); err != nil {
				return fmt.Errorf("read the index of %s: %w", o.step.Key(), err)
			}
			return nil
		})
	}
	return group.Wait()
}

// read reads a page into dst if the object has it. The index must have been read.
func (o *object) read(ctx context.Context, no uint32, dst []byte) (found bool, err error) {
	for len(o.pages) > 0 && o.pages[0] < no {
		o.pages = o.pages[1:]
	}
	if len(o.pages) == 0 || o.pages[0] != no {
		return false, nil
	}
	if len(o.firsts) > 0 && o.firsts[0] <= no {
		after, _ := slices.BinarySearch(o.firsts, no+1)
		chunk := o.chunks[after-1]
		o.chunks, o.firsts = o.chunks[after:], o.firsts[after:]
		data, err := o.fetch(ctx, chunk.Offset, chunk.Length)
		if err != nil {
			return false, err
		}
		if err := o.frames.Open(o.header, chunk, data); err != nil {
			return false, err
		}
	}
	for {
		switch next, err := o.frames.Next(); {
		case err != nil:
			return false, err
		case next == 0:
			return false, fmt.Errorf("%w: the frames do not match the index", ltxfile.ErrCorrupt)
		case next == no:
			_, err := o.frames.Page(dst)
			return true, err
		}
	}
}

func (o *object) readIndex(ctx context.Context) error {
	size := o.step.Size
	b, err := o.fetch(ctx, 0, ltxfile.HeaderSize)
	if err != nil {
		return err
	}
	if o.header, err = ltxfile.ParseHeader(b); err != nil {
		return err
	}
	if b, err = o.fetch(ctx, size-ltxfile.EndSize, ltxfile.EndSize); err != nil {
		return err
	}
	end, err := ltxfile.FindEnd(b, size)
	if err != nil {
		return err
	}
	r, _, err := o.store.Get(ctx, o.step.Key(), end, -1)
	if err != nil {
		return err
	}
	index, err := ltxfile.ReadIndex(r, o.header, end, size, chunkBytes, func(chunk int, no uint32) {
		if o.pages = append(o.pages, no); chunk == len(o.firsts) {
			o.firsts = append(o.firsts, no)
		}
	})
	if err = errors.Join(err, r.Close()); err == nil {
		o.chunks, o.frames = index.Chunks, ltxfile.NewFrames(o.header)
	}
	return err
}

// fetch returns a range of the object, which is valid until the next call.
func (o *object) fetch(ctx context.Context, offset, length int64) ([]byte, error) {
	if end := o.offset + int64(len(o.window)); offset < o.offset || offset+length > end {
		size := int64(chunkBytes)
		if offset >= o.offset && offset < end+nearBytes {
			size = max(size, min(2*int64(len(o.window)), o.maxWindow))
		}
		size = min(max(size, length), o.step.Size-offset)
		r, described, err := o.store.Get(ctx, o.step.Key(), offset, size)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		if described.Size != o.step.Size || size < length {
			return nil, fmt.Errorf("%w: %d bytes", ltxfile.ErrTruncated, described.Size)
		}
		o.offset, o.window = offset, slices.Grow(o.window[:0], int(size))[:size]
		if _, err := io.ReadFull(r, o.window); err != nil {
			return nil, err
		}
	}
	return o.window[offset-o.offset:][:length], nil
}
