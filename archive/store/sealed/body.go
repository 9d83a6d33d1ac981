package sealed

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/lsnode/lsnode/archive/store"
)

var _ store.Body = (*body)(nil)

// body is the encrypted form of a store.Body. It encrypts on demand, yields the same bytes on every read,
// and caches at most one chunk.
type body struct {
	prefix  []byte // The age header and the nonce, which precede the encrypted chunks.
	payload payload
	plain   store.Body
	// recent caches one encrypted chunk, so that reads with small buffers do not encrypt that chunk repeatedly.
	recent atomic.Pointer[chunk]
}

type chunk struct {
	i int64
	b []byte // The encrypted chunk; never modified once cached.
}

func newBody(h *header, plain store.Body) (*body, error) {
	nonce := newNonce()
	p, err := newPayload(h.fileKey, nonce)
	if err != nil {
		return nil, err
	}
	return &body{prefix: append(h.raw[:len(h.raw):len(h.raw)], nonce...), payload: p, plain: plain}, nil
}

// Size implements [store.Body].
func (b *body) Size() int64 { return int64(len(b.prefix)) + sealedSize(b.plain.Size()) }

// ReadAt implements [io.ReaderAt].
func (b *body) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, fmt.Errorf("invalid read offset %d", off)
	}
	for n < len(p) {
		at := off + int64(n)
		if at < int64(len(b.prefix)) {
			n += copy(p[n:], b.prefix[at:])
			continue
		}
		if at >= b.Size() {
			return n, io.EOF
		}
		at -= int64(len(b.prefix))
		i, within := at/sealedChunk, at%sealedChunk
		if length := b.length(i); within == 0 && len(p)-n >= length {
			if err := b.encryptChunk(p[n:n+length:n+length], i); err != nil {
				return n, err
			}
			n += length
			continue
		}
		c, err := b.chunk(i)
		if err != nil {
			return n, err
		}
		n += copy(p[n:], c[within:])
	}
	return n, nil
}

// length returns the encrypted size of chunk i.
func (b *body) length(i int64) int {
	return int(min(sealedChunk, sealedSize(b.plain.Size())-i*sealedChunk))
}

// chunk returns encrypted chunk i, from the cache if possible.
func (b *body) chunk(i int64) ([]byte, error) {
	if c := b.recent.Load(); c != nil && c.i == i {
		return c.b, nil
	}
	c := &chunk{i: i, b: make([]byte, b.length(i))}
	if err := b.encryptChunk(c.b, i); err != nil {
		return nil, err
	}
	b.recent.Store(c)
	return c.b, nil
}

// encryptChunk encrypts chunk i into dst, which must have exactly the chunk's encrypted size.
func (b *body) encryptChunk(dst []byte, i int64) error {
	plain := dst[:len(dst)-b.payload.aead.Overhead()]
	if n, err := b.plain.ReadAt(plain, i*chunkSize); n < len(plain) {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return fmt.Errorf("read plaintext: %w", err)
	}
	b.payload.seal(plain, i, i == chunksOf(b.plain.Size())-1)
	return nil
}
