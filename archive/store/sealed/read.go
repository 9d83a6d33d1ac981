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

// nearStart is the largest read offset for which Get fetches an object's encryption header and the requested
// range in a single request.
const nearStart = 4 * chunkSize

// maxObjects is the maximum number of cached object headers.
const maxObjects = 1000

// object holds the age header and nonce of a stored object. It is immutable once cached.
type object struct {
	raw     []byte // encoded header; nil if the object is not encrypted
	nonce   []byte
	empty   bool // the stored object has no bytes
	version string
	header  *header // decrypted header; nil if the object is not encrypted
	payload payload
}

// readPrefix reads the age header and nonce at the start of an object. Both are nil in the result if the object
// is not encrypted.
func readPrefix(r *bufio.Reader, o store.Object) (*object, error) {
	raw, err := readHeader(r)
	if err != nil || raw == nil {
		return &object{version: o.Version, empty: o.Size == 0}, err
	}
	nonce := make([]byte, nonceSize)
	if _, err := io.ReadFull(r, nonce); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, fmt.Errorf("%w: truncated after the header", store.ErrDamaged)
	} else if err != nil {
		return nil, err
	}
	return &object{raw: raw, nonce: nonce, version: o.Version}, nil
}

// Get implements [store.Store]. It returns decrypted data only after authenticating it. If authentication
// fails, Get or a later Read returns an error that wraps [store.ErrDamaged].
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
	o := s.cachedObject(key)
	for {
		var r io.ReadCloser
		var attrs store.Object
		if o == nil {
			r, attrs, o, err = s.getUncached(ctx, key, f, want)
		} else {
			r, attrs, err = s.getCached(ctx, key, f, o, want)
		}
		if err != nil {
			return nil, store.Object{}, fmt.Errorf("get %s: %w", key, err)
		}
		if r != nil {
			return r, attrs, nil
		}
		// The read must be retried. A non-empty attrs.Key is how getCached signals that the object has been
		// replaced. In that case, drop the object's cached encryption header, which is stale.
		if attrs.Key != "" {
			o = nil
		}
	}
}

func (s *Store) cachedObject(key string) *object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[key]
}

func (s *Store) cacheObject(key string, o *object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.objects) >= maxObjects {
		clear(s.objects)
	}
	s.objects[key] = o
}

// getUncached reads and caches an object's encryption header. The want parameter is the byte range that the
// caller needs. If the object is encrypted and that range is near its start, one request fetches both, and
// getUncached returns a reader for the range. Otherwise the reader is nil, and the caller must use getCached.
func (s *Store) getUncached(ctx context.Context, key string, f *folder,
	want span) (_ io.ReadCloser, _ store.Object, _ *object, err error) {
	chunkOffset := int64(maxHeader + nonceSize)
	if f != nil {
		chunkOffset = f.manifest.chunkOffset()
	}
	near, fetchLength := want.offset <= nearStart, chunkOffset
	if near {
		fetchLength = want.end(chunkOffset)
	}
	r, attrs, err := s.Store.Get(ctx, key, 0, fetchLength)
	if err != nil {
		return nil, attrs, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	buffered := bufio.NewReader(r)
	o, err := readPrefix(buffered, attrs)
	if err != nil {
		return nil, attrs, nil, err
	}
	if err := s.open(o, key, f); err != nil {
		return nil, attrs, nil, err
	}
	s.cacheObject(key, o)
	if !near || o.raw == nil {
		return nil, store.Object{}, o, r.Close()
	}
	plain, err := s.describe(attrs, f, o)
	if err != nil {
		return nil, plain, nil, err
	}
	body := newReader(ctx, buffered, r, o.payload, plain.Size, want)
	// The download began at the start of the object, so skip the encrypted chunks that precede the requested
	// range.
	if _, err := buffered.Discard(int(body.i * sealedChunk)); err != nil {
		return nil, plain, nil, err
	}
	return body, plain, o, nil
}

// Store.open decrypts an object's encryption header and prepares to decrypt its content.
//
// If f is not nil, it describes the object's directory. All objects in a directory are encrypted for the same
// recipients, so their headers have the same length. A header of another length counts as damage.
func (s *Store) open(o *object, key string, f *folder) (err error) {
	if o.header, err = s.unlock(o, key, f); err != nil {
		return err
	}
	if key == manifestOf(key) && !o.empty {
		s.cacheFolder(key, o.header)
	}
	if o.header == nil {
		return nil
	}
	if f != nil && f.manifest.chunkOffset() != o.header.chunkOffset() {
		return fmt.Errorf("%w: its recipients differ from those of its directory's manifest", store.ErrDamaged)
	}
	o.payload, err = newPayload(o.header.fileKey, o.nonce)
	return err
}

// describe returns the plaintext size and metadata of an encrypted object. It fails if the stored size is
// invalid or the metadata is damaged.
func (s *Store) describe(attrs store.Object, f *folder, o *object) (store.Object, error) {
	if _, ok := plainSize(attrs.Size - o.header.chunkOffset()); !ok {
		return store.Object{}, fmt.Errorf("%w: truncated", store.ErrDamaged)
	}
	return describe(attrs, f, o.header)
}

// getCached reads a range of an object, using the encryption header cached in o. The returned reader is nil if
// the object has since been replaced.
func (s *Store) getCached(ctx context.Context, key string, f *folder, o *object,
	want span) (io.ReadCloser, store.Object, error) {
	if o.raw == nil {
		r, attrs, err := s.Store.Get(ctx, key, want.offset, want.length)
		if err == nil && attrs.Version != o.version {
			return nil, attrs, r.Close()
		}
		return r, attrs, err
	}
	chunkOffset := o.header.chunkOffset()
	from, length := chunkOffset+want.first()*sealedChunk, int64(-1)
	if want.length >= 0 {
		length = want.end(chunkOffset) - from
	}
	r, attrs, err := s.Store.Get(ctx, key, from, length)
	if err != nil {
		return nil, attrs, err
	}
	if attrs.Version != o.version {
		return nil, attrs, r.Close()
	}
	plain, err := s.describe(attrs, f, o)
	if err != nil {
		return nil, plain, errors.Join(err, r.Close())
	}
	// The range starts past the end of the object, unless the object was truncated. To rule that out, decrypt
	// the last stored chunk anyway. The encryption marks the true final chunk, so decryption fails for a
	// truncated object.
	if last := chunksOf(plain.Size) - 1; want.first() > last {
		if err := r.Close(); err != nil {
			return nil, plain, err
		}
		if r, _, err = s.Store.Get(ctx, key, chunkOffset+last*sealedChunk, -1); err != nil {
			return nil, plain, err
		}
	}
	return newReader(ctx, r, r, o.payload, plain.Size, want), plain, nil
}

// span is a range of plaintext. A negative length extends to the end.
type span struct{ offset, length int64 }

// first returns the index of the chunk in which the range starts.
func (s span) first() int64 { return s.offset / chunkSize }

// end returns the offset in the encrypted object at which the last chunk of the range ends. chunkOffset is
// the offset of the object's first chunk. end returns -1 if the range extends to the end of the object.
func (s span) end(chunkOffset int64) int64 {
	if s.length < 0 {
		return -1
	}
	return chunkOffset + ((s.offset+max(s.length, 1)-1)/chunkSize+1)*sealedChunk
}

// reader decrypts a range of an object, chunk by chunk.
type reader struct {
	io.Closer
	ctx     context.Context
	r       io.Reader
	payload payload
	size    int64 // total plaintext size
	i, last int64 // indexes of the next chunk and of the last one needed
	skip    int64 // bytes to skip in the next chunk
	left    int64 // Plaintext bytes of the range that remain to be decrypted; negative means up to the end.
	buf     []byte
	rest    []byte // Bytes that are decrypted but that Read has not yet returned.
}

// newReader returns a reader that decrypts the requested range of an object. The size argument is the total
// plaintext size. r must be positioned at the chunk in which the range starts, or at the last chunk if the
// range starts past the end.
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

// next reads and decrypts the next chunk.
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
		return fmt.Errorf("%w: authentication failed for the data at offset %d", store.ErrDamaged, r.i*chunkSize)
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
