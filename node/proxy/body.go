package proxy

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// maxReplay is how many bytes of a request body are buffered for retries.
const maxReplay = 1 << 20

// errBodyGone means that a request cannot be retried because its body exceeded maxReplay.
var errBodyGone = errors.New("the request body is too large to resend")

// replay is a request body that can be reread from the start, unless more than maxReplay bytes have been
// read. It is safe for concurrent use, because a transport may still be reading for an attempt that has
// already failed.
type replay struct {
	mu  sync.Mutex
	src io.Reader
	buf []byte // all bytes read from src, or nil once they exceed maxReplay; guarded by mu
	err error  // the error that ended src, including io.EOF; guarded by mu

	overflowed atomic.Bool // more than maxReplay bytes were read
	complete   atomic.Bool // src was read to its end
}

// reader returns a new reader positioned at the start of the body.
func (r *replay) reader() io.ReadCloser { return &replayReader{body: r} }

// replayable reports whether the body can still be read from the start.
func (r *replay) replayable() bool { return !r.overflowed.Load() }

type replayReader struct {
	body   *replay
	off    int // offset of the next byte in body.buf
	closed atomic.Bool
}

// Read implements [io.Reader].
func (r *replayReader) Read(p []byte) (int, error) {
	b := r.body
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.closed.Load() {
		return 0, io.ErrClosedPipe
	}
	if r.off < len(b.buf) {
		n := copy(p, b.buf[r.off:])
		r.off += n
		return n, nil
	}
	if b.overflowed.Load() && r.off < maxReplay {
		return 0, errBodyGone
	}
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.src.Read(p)
	b.err = err
	b.complete.Store(err == io.EOF)
	if len(b.buf)+n > maxReplay {
		b.overflowed.Store(true)
		b.buf = nil
	}
	if b.overflowed.Load() {
		// The body has outgrown the retry buffer and is no longer stored, so only this reader can continue.
		// Readers from other delivery attempts have missed some bytes. Read now rejects any reader whose offset
		// is below maxReplay, so set this reader's offset to maxReplay.
		r.off = maxReplay
	} else {
		b.buf = append(b.buf, p[:n]...)
		r.off += n
	}
	return n, err
}

// Close makes later reads fail. It does not close the client's request body.
func (r *replayReader) Close() error {
	r.closed.Store(true)
	return nil
}
