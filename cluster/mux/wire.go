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
	wireBytes = 128 << 10
)

// batchConn is the connection underneath TLS. During a large write it batches TLS records, because one
// system call for several records costs little more than one for a single record.
type wire struct {
	net.Conn

	mu        sync.Mutex
	gathering int              // number of large writes in progress
	buf       *[wireBytes]byte // from batchBuffers; nil outside large writes
	held      int              // bytes in buf
	err       error            // error from flushing buffered data; fails all later writes
}

// batchBuffers pools the buffers, because most connections are idle most of the time.
var gathered = sync.Pool{New: func() any { return new([wireBytes]byte) }}

// Write implements net.Conn. It reports buffered bytes as written.
func (w *wire) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	if w.gathering == 0 {
		return w.Conn.Write(b)
	}
	if w.held+len(b) > wireBytes {
		if err := w.flushLocked(); err != nil {
			return 0, err
		}
	}
	if len(b) > wireBytes {
		return w.Conn.Write(b)
	}
	if w.buf == nil {
		w.buf = gathered.Get().(*[wireBytes]byte)
	}
	w.held += copy(w.buf[w.held:], b)
	return len(b), nil
}

func (w *wire) flushLocked() error {
	if w.held > 0 && w.err == nil {
		_, w.err = w.Conn.Write(w.buf[:w.held])
	}
	w.held = 0
	return w.err
}

// batch calls write with buffering enabled, and flushes the buffer before it returns.
func (w *wire) gather(write func() (int, error)) (int, error) {
	w.mu.Lock()
	w.gathering++
	w.mu.Unlock()
	n, err := write()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gathering--
	if ferr := w.flushLocked(); err == nil && ferr != nil {
		n, err = 0, ferr
	}
	if w.gathering == 0 && w.buf != nil {
		gathered.Put(w.buf)
		w.buf = nil
	}
	return n, err
}
