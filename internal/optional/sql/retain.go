package sql

import (
	"errors"
	"time"
)

const (
	// outcomeRetention is the minimum time for which a forwarded request is remembered if it committed or
	// failed. After a broken connection, the sender can thus ask for the outcome. The sender gives up once
	// primaryTimeout has elapsed.
	outcomeRetention = time.Minute
	// maxRetainedBytes limits the memory for responses that are kept in case a forwarding node reconnects. The
	// oldest responses are dropped first. The node still remembers that it handled those requests, so they do
	// not run twice.
	maxRetainedBytes = 8 << 20
	// outcomeOverhead is the approximate memory of a retained response, apart from its body.
	outcomeOverhead = 1 << 10
)

// errResponseGone means that the primary ran a forwarded request but no longer has the response. The forwarding
// node gets this error when it reconnects and asks for the response again. It must not repeat a request that
// may have written, so it reports the outcome as unknown.
var errResponseGone = errors.New("the connection to the primary broke, and the primary no longer has the response")

// responseGone is the placeholder in Service.peerRequests for a finished request whose response was dropped
// to save memory.
var responseGone = func() *peerRequest {
	h := &peerRequest{done: make(chan struct{}), err: errResponseGone, cancel: func() {}}
	close(h.done)
	return h
}()

// retained lists, oldest first, the finished forwarded requests that the Service remembers in case their
// sender reconnects.
type retained struct {
	requests []retainedRequest
	// dropped is the number of entries at the front of the requests slice whose responses were discarded to
	// save memory.
	dropped int
	// bytes is the approximate memory used by the stored responses to forwarded requests.
	bytes int
}

type retainedRequest struct {
	number  string
	expires time.Time
	bytes   int
}

// retainLocked keeps the outcome of a forwarded request for a while, in case the forwarding node loses its
// connection and asks again. If the stored responses use too much memory, it discards the oldest ones.
func (s *Service) retainLocked(number string, h *peerRequest) {
	r, size := &s.retained, outcomeOverhead
	if h.out != nil {
		size += len(h.out.body)
	}
	if len(r.requests) == 0 {
		time.AfterFunc(outcomeRetention, s.expireRetained)
	}
	r.requests = append(r.requests, retainedRequest{number, time.Now().Add(outcomeRetention), size})
	for r.bytes += size; r.bytes > maxRetainedBytes; r.dropped++ {
		oldest := r.requests[r.dropped]
		s.peerRequests[oldest.number], r.bytes = responseGone, r.bytes-oldest.bytes
	}
}

// expireRetained forgets the requests whose retention has passed, and schedules itself again if any remain.
func (s *Service) expireRetained() {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, now := &s.retained, time.Now()
	for ; len(r.requests) > 0 && !r.requests[0].expires.After(now); r.requests = r.requests[1:] {
		delete(s.peerRequests, r.requests[0].number)
		if r.dropped > 0 {
			r.dropped--
		} else {
			r.bytes -= r.requests[0].bytes
		}
	}
	if len(r.requests) == 0 {
		r.requests = nil // release the array
		return
	}
	time.AfterFunc(max(r.requests[0].expires.Sub(now), time.Second), s.expireRetained)
}
