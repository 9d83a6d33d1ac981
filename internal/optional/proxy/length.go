package proxy

// This file adds the length to a request body that has none. Django and other WSGI applications read such a body as empty,
// and confirm the request.

import (
	"io"
	"net/http"
	"time"
)

// A client may wait for the response before it sends the rest of its body, so the wait for the body's end is limited.
const (
	maxBodyPause = time.Second
	maxBodyWait  = 5 * time.Second
)

// readAheadSize is the size of each read during that wait. A read within a large chunk returns only when it is full, so with a
// larger size, a slow client would seem to pause.
const readAheadSize = 4 << 10

const (
	// smallBody is the size up to which a body's buffer grows in steps. A larger body claims the whole maxReplay, because bodies
	// that each hold a part of the budget would wait for each other.
	smallBody = 64 << 10
	// roomPoll is how often a body checks whether the budget has room for it.
	roomPoll = 10 * time.Millisecond
)

// needsLength reports whether r has a body of unknown length that could be passed on with one. Trailers need chunks.
func needsLength(r *http.Request) bool { return r.ContentLength < 0 && len(r.Trailer) == 0 }

// addLength sets the length of r if its body ends soon, and fits into the buffer. It returns an error if the body is broken.
func (t *delivery) addLength(r *http.Request) error {
	length, err := t.body.measure()
	if length >= 0 {
		r.ContentLength, r.TransferEncoding = length, nil
	}
	return err
}

// measure buffers a body of unknown length, and returns its length. It returns -1 if the body pauses, takes too long or does not
// fit. In either case, readers then get the whole body, and it is still replayable. Call measure before the first read.
func (r *replay) measure() (length int64, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	part, giveUpAt := make([]byte, readAheadSize), time.Now().Add(maxBodyWait)
	for r.err == nil {
		next := startRead(r.src, part)
		inTime := time.Now().Before(giveUpAt) && next.wait(min(maxBodyPause, time.Until(giveUpAt)))
		if !inTime || !r.awaitRoomLocked(r.read+int64(len(next.data)), giveUpAt) {
			r.src = next
			return -1, nil
		}
		r.buf = append(r.buf, next.data...)
		r.read, r.err = int64(len(r.buf)), next.err
	}
	if r.err != io.EOF {
		return -1, r.err
	}
	r.length = r.read
	r.complete.Store(true)
	return r.length, nil
}

// awaitRoomLocked is like [replay.makeRoomLocked], but waits until the deadline for other requests to release the budget. Otherwise
// the number of concurrent uploads would decide whether a body gets its length.
func (r *replay) awaitRoomLocked(needed int64, deadline time.Time) bool {
	if needed > maxReplay {
		return false
	}
	if needed > smallBody {
		needed = maxReplay
	}
	for !r.makeRoomLocked(needed) {
		if time.Until(deadline) < roomPoll {
			return false
		}
		time.Sleep(roomPoll)
	}
	return true
}

// startedRead is a read in the background, which a caller can stop waiting for. A deadline would instead break the request's body
// permanently. As a reader, it returns that read's result, followed by the rest of the source.
type startedRead struct {
	src  io.Reader
	done chan struct{} // closed when data and err are set
	data []byte
	err  error
}

// startRead starts one read into buf. For a request's body, the server ends that read when the handler returns.
func startRead(src io.Reader, buf []byte) *startedRead {
	s := &startedRead{src: src, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		n, err := src.Read(buf)
		s.data, s.err = buf[:n], err
	}()
	return s
}

// wait reports whether the read ends within the timeout.
func (s *startedRead) wait(timeout time.Duration) bool {
	select {
	case <-s.done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Read implements [io.Reader].
func (s *startedRead) Read(p []byte) (int, error) {
	<-s.done
	switch {
	case len(s.data) > 0:
		n := copy(p, s.data)
		s.data = s.data[n:]
		return n, nil
	case s.err != nil:
		return 0, s.err
	}
	return s.src.Read(p)
}
