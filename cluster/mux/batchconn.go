package mux

import (
	"net"
	"sync"
)

const (
	// tlsRecord is the maximum payload of a TLS record. crypto/tls writes each record to the connection
	// separately.
	tlsRecord = 16 << 10
	// batchSize is the maximum number of bytes that are buffered into one write.
	batchSize = 128 << 10
)

// batchConn is the connection underneath TLS. During a large write it batches TLS records, because one
// system call for several records costs little more than one for a single record.
type batchConn struct {
	net.Conn

	mu       sync.Mutex
	batching int              // number of large writes in progress
	buf      *[batchSize]byte // buffer borrowed from batchBuffers while a large write is in progress; otherwise nil
	buffered int              // bytes in buf
	err      error            // error from flushing buffered data; fails all later writes
}

// batchBuffers pools write buffers, so that idle connections do not each hold one.
var batchBuffers = sync.Pool{New: func() any { return new([batchSize]byte) }}

// Write implements net.Conn. It reports buffered bytes as written.
func (w *batchConn) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	if w.batching == 0 {
		return w.Conn.Write(b)
	}
	if w.buffered+len(b) > batchSize {
		if err := w.flushLocked(); err != nil {
			return 0, err
		}
	}
	if len(b) > batchSize {
		return w.Conn.Write(b)
	}
	if w.buf == nil {
		w.buf = batchBuffers.Get().(*[batchSize]byte)
	}
	w.buffered += copy(w.buf[w.buffered:], b)
	return len(b), nil
}

func (w *batchConn) flushLocked() error {
	if w.buffered > 0 && w.err == nil {
		_, w.err = w.Conn.Write(w.buf[:w.buffered])
	}
	w.buffered = 0
	return w.err
}

// batch calls write with buffering enabled, and flushes the buffer before it returns.
func (w *batchConn) batch(write func() (int, error)) (int, error) {
	w.mu.Lock()
	w.batching++
	w.mu.Unlock()
	n, err := write()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batching--
	if ferr := w.flushLocked(); err == nil && ferr != nil {
		n, err = 0, ferr
	}
	if w.batching == 0 && w.buf != nil {
		batchBuffers.Put(w.buf)
		w.buf = nil
	}
	return n, err
}

// NetConn returns the underlying connection, as [crypto/tls.Conn.NetConn] does.
func (w *batchConn) NetConn() net.Conn { return w.Conn }
