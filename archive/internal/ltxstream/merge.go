package ltxstream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/store"
)

// Input opens a file, passes it to consume, and verifies it afterward.
type Input func(consume func(*ltxfile.Reader) error) error

// cursor is the position of a merge in one input.
type cursor struct {
	header ltxfile.Header
	limit  uint32 // later pages were truncated by a later input
	no     uint32 // the current page; 0 at the end
	data   []byte
	next   func() (uint32, bool)
	err    error
}

// Merge encodes the newest version of each page of consecutive files. It reads all of them side by side, and to their
// ends. The header h provides the TXID range and the time.
func Merge(e *Encoder, h ltxfile.Header, inputs []Input) error {
	all := make([]*cursor, len(inputs))
	for i, input := range inputs {
		c := new(cursor)
		next, stop := iter.Pull(func(yield func(uint32) bool) {
			c.err = input(func(r *ltxfile.Reader) error { return c.read(r, yield) })
		})
		defer stop()
		if all[i], c.next = c, next; c.step() != nil {
			return c.err
		}
	}
	last := all[len(all)-1].header
	h.PageSize, h.Commit = last.PageSize, last.Commit
	limit := h.Commit
	for _, c := range slices.Backward(all) {
		if c.header.PageSize != h.PageSize {
			return fmt.Errorf("merge segments: %w, from %d to %d", ltxfile.ErrPageSize, c.header.PageSize, h.PageSize)
		}
		limit = min(limit, c.header.Commit)
		c.limit = limit
	}
	if err := e.Begin(h); err != nil {
		return err
	}
	for {
		if all = slices.DeleteFunc(all, func(c *cursor) bool { return c.no == 0 }); len(all) == 0 {
			return nil
		}
		no, done := slices.MinFunc(all, func(a, b *cursor) int { return cmp.Compare(a.no, b.no) }).no, false
		for _, c := range slices.Backward(all) {
			if c.no != no {
				continue
			}
			if !done && no <= c.limit {
				if err := e.Page(no, c.data); err != nil {
					return err
				}
			}
			if done = true; c.step() != nil {
				return c.err
			}
		}
	}
}

func (c *cursor) step() error {
	c.no, _ = c.next()
	return c.err
}

// read yields the number of each page of r, with its content in c.data.
func (c *cursor) read(r *ltxfile.Reader, yield func(uint32) bool) error {
	for c.header, c.data = r.Header(), make([]byte, r.Header().PageSize); ; {
		no, err := r.Next(c.data)
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case !yield(no):
			return context.Canceled
		}
	}
}

// SmallObject is the size up to which [Buffered] downloads an object into memory.
const SmallObject = 256 << 10

// Buffered is a store that finishes small downloads immediately, so that a merge of many small segments does not keep
// a connection or a file open for each.
type Buffered struct{ store.Store }

// Unwrap returns the wrapped store.
func (s Buffered) Unwrap() store.Store { return s.Store }

// Get implements [store.Store].
func (s Buffered) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	r, o, err := s.Store.Get(ctx, key, offset, length)
	if err != nil || o.Size > SmallObject {
		return r, o, err
	}
	b, err := io.ReadAll(r)
	return io.NopCloser(bytes.NewReader(b)), o, errors.Join(err, r.Close())
}
