package sealed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/archive/store"
)

// guarded is a store whose Get detects encrypted objects and rejects them; see [Guard].
type guarded struct{ store.Store }

// Guard wraps a store for a caller that has no decryption keys. It makes Get of an encrypted object fail with
// [store.ErrSealed], so that the object is not mistaken for corrupt data.
//
// This works only for reads that include the object's first 22 bytes. Other reads return ciphertext.
func Guard(st store.Store) store.Store { return guarded{st} }

// Unwrap returns the wrapped store.
func (g guarded) Unwrap() store.Store { return g.Store }

// Get implements [store.Store].
func (g guarded) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	r, o, err := g.Store.Get(ctx, key, offset, length)
	if err != nil || offset != 0 || length >= 0 && length < int64(len(intro)) {
		return r, o, err
	}
	start := make([]byte, len(intro))
	n, err := io.ReadFull(r, start)
	if string(start[:n]) == intro {
		return nil, store.Object{}, errors.Join(fmt.Errorf("get %s: %w", key, store.ErrSealed), r.Close())
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		// An early EOF is not a failure here: the object may be shorter than the prefix that identifies an age
		// file. If the download was cut off instead, the caller's Read reports that.
		err = nil
	}
	return &replayReader{ReadCloser: r, start: bytes.NewReader(start[:n]), err: err}, o, nil
}

// replayReader returns the bytes that Get consumed to check for encryption, and then the rest of the requested
// range.
type replayReader struct {
	io.ReadCloser
	start *bytes.Reader
	err   error // Error that Get hit while reading the first bytes; returned after those bytes.
}

// Read implements [io.Reader].
func (b *replayReader) Read(p []byte) (int, error) {
	if b.start.Len() > 0 {
		return b.start.Read(p)
	}
	if b.err != nil {
		return 0, b.err
	}
	return b.ReadCloser.Read(p)
}
