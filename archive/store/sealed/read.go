package sealed

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/archive/store"
)

// nearStart is up to which offset an object's content is read by the request that reads
// its header.
const nearStart = 4 * chunkSize

// maxObjects bounds the objects of which the beginning is remembered.
const maxObjects = 1000

// object is the beginning of an object. It is never changed once it is remembered.
type object struct {
	raw     []byte // its header; nil: it is not encrypted
	nonce   []byte
	version string
	header  *header // opened
	payload payload
}

// begin reads the beginning of an object.
func begin(r *bufio.Reader, o store.Object) (*object, error) {
	raw, err := readHeader(r)
	if err != nil || raw == nil {
		return &object{version: o.Version}, err
	}
	nonce := make([]byte, nonceSize)
	if _, err := io.ReadFull(r, nonce); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, fmt.Errorf("%w: it ends behind its header", store.ErrDamaged)
	} else if err != nil {
		return nil, err
	}
	return &object{raw: raw, nonce: nonce, version: o.Version}, nil
}

// Get implements [store.Store]. What was altered ends in an error that wraps [store.ErrDamaged],
// now or when it is read; nothing is given that was not proven.
func (s *Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckRange(offset)); err != nil {
		return nil, store.Object{}, err
	}
	var f *folder
	var err error
	if key != manifestOf(key) {
		if f, err = s.folderOf(ctx, key); err != nil {
			return nil, store.Object{}, fmt.Errorf("get %s: %w", key, err)
		}
	}
	if f != nil && f.manifest == nil {
		return s.Store.Get(ctx, key, offset, length)
	}
	want := span{offset, length}
	o := s.remembered(key)
	for {
		var r io.ReadCloser
		var described store.Object
		if o == nil {
			r, described, o, err = s.first(ctx, key, f, want)
		} else {
			r, described, err = s.part(ctx, key, f, o, want)
		}
		if err != nil {
			return nil, store.Object{}, fmt.Errorf("get %s: %w", key, err)
		}
		if r != nil {
			return r, described, nil
		}
		if described.Key != "" { // it was replaced since
			o = nil
		}
	}
}

func (s *Store) remembered(key string) *object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[key]
}

func (s *Store) remember(key string, o *object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.objects) >= maxObjects {
		clear(s.objects)
	}
	s.objects[key] = o
}

// first reads an object of which nothing is known: its beginning and, if they are near, by the same request
// the bytes that are wanted. The reader is nil if they are not.
func (s *Store) first(ctx context.Context, key string, f *folder,
	want span) (_ io.ReadCloser, _ store.Object, _ *object, err error) {
	before := int64(maxHeader + nonceSize)
	if f != nil {
		before = f.manifest.before()
	}
	near, ask := want.offset <= nearStart, before
	if near {
		ask = want.end(before)
	}
	r, described, err := s.Store.Get(ctx, key, 0, ask)
	if err != nil {
		return nil, described, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	buffered := bufio.NewReader(r)
	o, err := begin(buffered, described)
	if err != nil {
		return nil, described, nil, err
	}
	if err := s.open(o, key, f); err != nil {
		return nil, described, nil, err
	}
	s.remember(key, o)
	if !near || o.raw == nil {
		return nil, store.Object{}, o, r.Close()
	}
	plain, err := s.describe(described, f, o)
	if err != nil {
		return nil, plain, nil, err
	}
	body := newReader(ctx, buffered, r, o.payload, plain.Size, want)
	if _, err := buffered.Discard(int(body.i * sealedChunk)); err != nil { // at most nearStart, and what that takes
		return nil, plain, nil, err
	}
	return body, plain, o, nil
}

// open opens the header of an object that was read.
func (s *Store) open(o *object, key string, f *folder) (err error) {
	if o.header, err = s.unlock(o, key, f); err != nil {
		return err
	}
	if key == manifestOf(key) {
		s.know(key, o.header)
	}
	if o.header == nil {
		return nil
	}
	if f != nil && f.manifest.before() != o.header.before() {
		return fmt.Errorf("%w: it is encrypted for others than its folder's manifest", store.ErrDamaged)
	}
	o.payload, err = newPayload(o.header.fileKey, o.nonce)
	return err
}

// describe returns the description of the content of an encrypted object.
func (s *Store) describe(described store.Object, f *folder, o *object) (store.Object, error) {
	if _, ok := plainSize(described.Size - o.header.before()); !ok {
		return store.Object{}, fmt.Errorf("%w: it was cut off", store.ErrDamaged)
	}
	return describe(described, f, o.header)
}

// part reads a part of an object of which the beginning is known. The reader is nil if there is another
// one by now.
func (s *Store) part(ctx context.Context, key string, f *folder, o *object,
	want span) (io.ReadCloser, store.Object, error) {
	if o.raw == nil {
		r, described, err := s.Store.Get(ctx, key, want.offset, want.length)
		if err == nil && described.Version != o.version {
			return nil, described, r.Close()
		}
		return r, described, err
	}
	before := o.header.before()
	from, length := before+want.first()*sealedChunk, int64(-1)
	if want.length >= 0 {
		length = want.end(before) - from
	}
	r, described, err := s.Store.Get(ctx, key, from, length)
	if err != nil {
		return nil, described, err
	}
	if described.Version != o.version {
		return nil, described, r.Close()
	}
	plain, err := s.describe(described, f, o)
	if err != nil {
		return nil, plain, errors.Join(err, r.Close())
	}
	if last := chunksOf(plain.Size) - 1; want.first() > last { // only the last chunk proves where the content ends
		if err := r.Close(); err != nil {
			return nil, plain, err
		}
		if r, _, err = s.Store.Get(ctx, key, before+last*sealedChunk, -1); err != nil {
			return nil, plain, err
		}
	}
	return newReader(ctx, r, r, o.payload, plain.Size, want), plain, nil
}

// span is a part of a content; a length below zero means to its end.
type span struct{ offset, length int64 }

// first returns the chunk in which the part begins.
func (s span) first() int64 { return s.offset / chunkSize }

// end returns up to where an object has to be read for the part; below zero: to its end.
func (s span) end(before int64) int64 {
	if s.length < 0 {
		return -1
	}
	return before + ((s.offset+max(s.length, 1)-1)/chunkSize+1)*sealedChunk
}

// reader decrypts a part of an object, chunk by chunk.
type reader struct {
	io.Closer
	ctx     context.Context
	r       io.Reader
	payload payload
	size    int64 // of the whole content
	i, last int64 // the next chunk, and the last one that is needed
	skip    int64 // so much of the next chunk
	left    int64 // that is wanted; below zero: all
	buf     []byte
	rest    []byte // decrypted and not given yet
}

// newReader returns what reads a part of a content of which r gives the chunks, from the one on in
// which the part begins, or the last one.
func newReader(ctx context.Context, r io.Reader, c io.Closer, p payload, size int64, want span) *reader {
	end := chunksOf(size) - 1
	d := &reader{Closer: c, ctx: ctx, r: r, payload: p, size: size, i: min(want.first(), end), last: end,
		left: want.length}
	d.skip = want.offset - d.i*chunkSize
	if want.length >= 0 {
		d.last = min(end, (want.offset+max(want.length, 1)-1)/chunkSize)
	}
	return d
}

// Read implements [io.Reader].
func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	for len(r.rest) == 0 {
		if r.i > r.last {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// next decrypts a chunk.
func (r *reader) next() error {
	end := chunksOf(r.size) - 1
	length := min(sealedChunk, sealedSize(r.size)-r.i*sealedChunk)
	if r.buf == nil {
		r.buf = make([]byte, length)
	}
	b := r.buf[:length]
	if _, err := io.ReadFull(r.r, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	b, err := r.payload.open(b, r.i, r.i == end)
	if err != nil {
		return fmt.Errorf("%w: bytes from %d on are not what was put", store.ErrDamaged, r.i*chunkSize)
	}
	r.i++
	b = b[min(r.skip, int64(len(b))):]
	r.skip = 0
	if r.left >= 0 {
		b = b[:min(r.left, int64(len(b)))]
		r.left -= int64(len(b))
	}
	r.rest = b
	return nil
}
