package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// opened is an object whose header, trailer and metadata have been read. A small object is held in memory
// entirely.
type opened struct {
	step   Step
	header ltxfile.Header
	head   []byte // the header's bytes
	// end is the byte offset in the object just after the last page frame. Reading the page index starts at
	// this offset.
	end   int64
	data  []byte // the entire object; nil if it is too large
	attrs store.Object
	// contents is the object's parsed metadata. It is zero for a Litestream replica. It has no checksums if the
	// object was copied without its metadata.
	contents layout.Contents
}

// open reads and validates the header and trailer of an object. The small argument is the size in bytes up to
// which the entire object is read into memory. Errors name the object.
func open(ctx context.Context, st store.Store, step Step, small int64) (*opened, error) {
	o := &opened{step: step}
	if err := o.read(ctx, st, small); err != nil {
		return nil, objectError(step, err)
	}
	return o, nil
}

func (o *opened) read(ctx context.Context, st store.Store, small int64) error {
	if o.step.Size < ltxfile.HeaderSize+ltxfile.EndSize {
		return fmt.Errorf("%w: %d bytes", ltxfile.ErrTruncated, o.step.Size)
	}
	var end []byte
	if o.step.Size <= small {
		o.data = make([]byte, o.step.Size)
		if err := o.fetch(ctx, st, 0, o.data); err != nil {
			return err
		}
		o.head, end = o.data[:ltxfile.HeaderSize], o.data[o.step.Size-ltxfile.EndSize:]
	} else {
		o.head, end = make([]byte, ltxfile.HeaderSize), make([]byte, ltxfile.EndSize)
		if err := o.fetch(ctx, st, 0, o.head); err != nil {
			return err
		}
		if err := o.fetch(ctx, st, o.step.Size-ltxfile.EndSize, end); err != nil {
			return err
		}
	}
	var err error
	if o.header, err = ltxfile.ParseHeader(o.head); err != nil {
		return err
	}
	if o.end, err = ltxfile.FindEnd(end, o.step.Size); err != nil {
		return err
	}
	if o.contents, err = o.step.validate(o.header, o.attrs); err != nil {
		return err
	}
	return nil
}

// validate checks an object's header against its name, and returns the object's parsed metadata.
//
// Missing metadata is not an error, because Litestream writes none and some copy tools drop it. The result then
// has no checksums.
func (s Step) validate(h ltxfile.Header, o store.Object) (layout.Contents, error) {
	if h.Min != s.Min || h.Max != s.Max {
		return layout.Contents{}, fmt.Errorf("%w: it holds transactions %d to %d", ltxfile.ErrCorrupt, h.Min, h.Max)
	}
	if s.Folder.Litestream() {
		return layout.Contents{}, nil
	}
	if layout.Lost(o.Meta) {
		return layout.Contents{Epoch: s.Folder.Manifest.Epoch, Time: h.Time}, nil
	}
	return layout.ParseContents(o.Meta)
}

// readHeader reads an object's header only.
func readHeader(ctx context.Context, st store.Store, step Step) (ltxfile.Header, error) {
	o, b := opened{step: step}, make([]byte, ltxfile.HeaderSize)
	err := o.fetch(ctx, st, 0, b)
	if err == nil {
		o.header, err = ltxfile.ParseHeader(b)
	}
	if err != nil {
		return ltxfile.Header{}, objectError(step, err)
	}
	return o.header, nil
}

// fetch fills b with the object's bytes, starting at offset.
func (o *opened) fetch(ctx context.Context, st store.Store, offset int64, b []byte) (err error) {
	r, described, err := st.Get(ctx, o.step.Key(), offset, int64(len(b)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if described.Size != o.step.Size {
		return fmt.Errorf("%w: size is %d bytes, but the listing reports %d", ltxfile.ErrTruncated, described.Size, o.step.Size)
	}
	if o.attrs.Key == "" {
		o.attrs = described
	}
	if n, err := io.ReadFull(r, b); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: read only %d of %d bytes at offset %d", ltxfile.ErrTruncated, n, len(b), offset)
	} else if err != nil {
		return err
	}
	return nil
}

// index reads the object's page index and groups the pages into chunks of at most the given size in bytes. It
// calls the page callback for each index entry; see [ltxfile.ReadIndex].
func (o *opened) index(ctx context.Context, st store.Store, chunk int64,
	page func(chunk int, no uint32)) (_ *ltxfile.Index, err error) {
	var r io.ReadCloser
	if o.data != nil {
		r = io.NopCloser(bytes.NewReader(o.data[o.end:]))
	} else if r, _, err = st.Get(ctx, o.step.Key(), o.end, -1); err != nil {
		return nil, objectError(o.step, err)
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	index, err := ltxfile.ReadIndex(r, o.header, o.end, o.step.Size, chunk, page)
	if err != nil {
		return nil, objectError(o.step, err)
	}
	return index, nil
}

// chunk returns the bytes of a chunk. Unless the object is in memory, it reads them into buf, or into a new
// buffer if buf is too small.
func (o *opened) chunk(ctx context.Context, st store.Store, c ltxfile.Chunk, buf []byte) ([]byte, error) {
	if o.data != nil {
		return o.data[c.Offset : c.Offset+c.Length], nil
	}
	if int64(cap(buf)) < c.Length {
		buf = make([]byte, c.Length)
	}
	buf = buf[:c.Length]
	again := opened{step: o.step, attrs: o.attrs}
	return buf, again.fetch(ctx, st, c.Offset, buf)
}

// verify combines the checksums of the chunks and compares them with those recorded for the object.
func (o *opened) verify(index *ltxfile.Index, sums []ltxfile.Sums) error {
	all, err := index.Verify(o.head, sums)
	if err == nil && o.contents.Recorded() && all.Raw() != o.contents.Sum {
		err = fmt.Errorf("%w: CRC-32C is %08x, but its metadata records %08x", ltxfile.ErrCorrupt, all.Raw(),
			o.contents.Sum)
	}
	if err != nil {
		return objectError(o.step, err)
	}
	return nil
}

// position returns the position of the database after the object is applied.
func (o *opened) position() walstream.Position {
	return walstream.Position{Epoch: o.contents.Epoch, TXID: o.step.Max, Checksum: o.contents.Post}
}
