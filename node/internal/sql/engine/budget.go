package engine

import (
	"context"
	"sync"
	"time"
)

// budget bounds the total size of the responses that are being built or sent. The size of a response is not
// known in advance, so requests reserve bytes as they go. If they all waited once the budget is used up, none
// would finish. One request at a time may therefore exceed it.
//
// A budget is safe for concurrent use.
type budget struct {
	mu        sync.Mutex
	used      int
	overdrawn *reservation  // the reservation that may exceed the budget, or nil
	released  chan struct{} // closed when bytes are released; nil if no request is waiting
}

// reservation is one response's share of a budget. It is not safe for concurrent use.
type reservation struct {
	budget   *budget
	limit    int // the size of the budget
	used     int
	reserved int
}

// add adds n bytes to the response, and reports whether that succeeded without waiting.
func (r *reservation) add(n int) bool {
	if r.used+n > r.reserved+freeResponse && r.reserve(n) != nil {
		return false
	}
	r.used += n
	return true
}

// await adds n bytes to the response and reports whether it succeeded. If the budget is used up, await waits
// for other responses to release memory, until ctx is canceled or timeout has passed.
func (r *reservation) await(ctx context.Context, n int, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		released := r.reserve(n)
		if released == nil {
			r.used += n
			return true
		}
		select {
		case <-released:
		case <-timer.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// reserve tries to take at least n bytes from the budget, and returns nil on success. Otherwise it returns a
// channel that is closed when another response releases its bytes.
func (r *reservation) reserve(n int) <-chan struct{} {
	n = max(n, freeResponse)
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > r.limit && b.overdrawn != r {
		if b.overdrawn != nil {
			if b.released == nil {
				b.released = make(chan struct{})
			}
			return b.released
		}
		b.overdrawn = r
	}
	b.used += n
	r.reserved += n
	return nil
}

// release returns all bytes to the budget. The reservation can then be used again.
func (r *reservation) release() {
	r.used = 0
	if r.reserved == 0 {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= r.reserved
	r.reserved = 0
	if b.overdrawn == r {
		b.overdrawn = nil
	}
	if b.released != nil {
		close(b.released)
		b.released = nil
	}
}

// escapedLen estimates the length of text in a JSON string.
func escapedLen[T string | []byte](text T) int {
	n := len(text)
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '<' || c == '>' || c == '&' { // JSON escapes these bytes as \uXXXX.
			n += 5
		}
	}
	return n
}
