package proxy

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/budget"
)

// maxReplay is how many bytes of a request body are buffered for retries.
const maxReplay = 1 << 20

// mayExceedReplay reports whether a request's body is larger than maxReplay, or of unknown length.
func mayExceedReplay(r *http.Request) bool { return r.ContentLength < 0 || r.ContentLength > maxReplay }

// replayBudget limits the buffered request bodies of all proxies in the process.
var replayBudget = budget.New(16 << 20)

// errBodyGone means that a request cannot be retried because its body is no longer buffered.
var errBodyGone = errors.New("the request body is too large to resend")

// replay is a request body that can be reread from the start, unless it has outgrown maxReplay or its
// budget. It is safe for concurrent use, because a transport may still be reading for an attempt that has
// already failed.
type replay struct {
	claim  budget.Claim // covers buf
	length int64        // the request's ContentLength

	mu   sync.Mutex
	src  io.Reader
	read int64  // number of bytes read from src; guarded by mu
	buf  []byte // those bytes, or nil after an overflow; guarded by mu
	err  error  // the error that ended src, including io.EOF; guarded by mu

	overflowed atomic.Bool // the body is streamed without a buffer
	complete   atomic.Bool // src was read to its end
}

// reader returns a new reader positioned at the start of the body.
func (r *replay) reader() io.ReadCloser { return &replayReader{body: r} }

// replayable reports whether the body can still be read from the start.
func (r *replay) replayable() bool { return !r.overflowed.Load() }

// discard reads the rest of the body until it ends or fails. Readers then fail.
func (r *replay) discard() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		_, _ = io.Copy(io.Discard, r.src)
		r.err = errBodyGone
	}
}

// makeRoomLocked lets buf take the given number of bytes, and reports whether the limits allow that. It
// allocates a body of known length once, because discarded buffers would occupy several times the budget.
func (r *replay) makeRoomLocked(needed int64) bool {
	if needed <= budget.Free || needed <= int64(cap(r.buf)) {
		return true
	}
	size := min(2*needed, maxReplay)
	if r.length > 0 && r.length <= maxReplay {
		size = r.length
	}
	if needed > size || !r.claim.TryRaise(size) {
		return false
	}
	r.buf = append(make([]byte, 0, size), r.buf...)
	return true
}

type replayReader struct {
	body   *replay
	off    int64 // offset of the next byte in the body
	last   bool  // no retry follows once this reader has begun to send, so a large body needs no buffer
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
	if r.off < b.read {
		if b.overflowed.Load() {
			return 0, errBodyGone
		}
		n := copy(p, b.buf[r.off:])
		r.off += int64(n)
		return n, nil
	}
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.src.Read(p)
	b.err = err
	b.complete.Store(err == io.EOF)
	b.read += int64(n)
	r.off = b.read
	switch {
	case b.overflowed.Load():
	case b.read <= budget.Free, !r.last && b.makeRoomLocked(b.read):
		b.buf = append(b.buf, p[:n]...)
	default:
		b.overflowed.Store(true)
		b.buf = nil
		b.claim.Release()
	}
	return n, err
}

// Close makes later reads fail. It does not close the client's request body.
func (r *replayReader) Close() error {
	r.closed.Store(true)
	return nil
}
