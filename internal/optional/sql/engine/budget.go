package engine

import (
	"context"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// budget bounds the total size of the responses that are being built or sent. The size of a response is not
// known in advance, so requests reserve bytes as they go. If all requests waited once the budget is used up,
// none would finish. One request at a time may therefore exceed the budget.
//
// A budget is safe for concurrent use.
type budget struct {
	mu   sync.Mutex
	used int
	// overdrawn is the one response that may currently exceed the memory budget, or nil. Without this
	// exception, unfinished responses could fill the budget and then deadlock, each waiting for another to free
	// memory.
	overdrawn *reservation
	// released is created when a response cannot reserve memory. It is closed and reset to nil when another
	// response releases its bytes.
	released chan struct{}
}

// reservation is one response's share of the memory budget. It is not safe for concurrent use.
type reservation struct {
	budget   *budget
	limit    int // total size of the memory budget, in bytes
	used     int
	reserved int
}

// The add method counts n more bytes toward the response's size. It never blocks, and returns false if the
// memory budget has no room.
//
// Callers then wait for memory. To keep them from all waiting for each other, one response at a time may exceed
// the budget.
func (r *reservation) add(n int) bool {
	if r.used+n > r.reserved+freeResponse && r.reserve(n) != nil {
		return false
	}
	r.used += n
	return true
}

// await reserves n more bytes of memory for an SQL response, waiting if too much is in use. It returns false on
// timeout or cancellation.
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

// reserve tries to claim n bytes, rounded up to a minimum size, from the memory that SQL responses share. It
// returns nil on success, or else a channel that signals when to retry.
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

// release returns this reservation's bytes to the memory budget. The reservation can then be used again.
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

// escapeCost holds, for each ASCII character, the number of bytes that its JSON escape sequence adds.
var escapeCost = func() (cost [utf8.RuneSelf]uint8) {
	for c := range cost {
		quoted := jsonwalk.AppendString(nil, []byte{byte(c)})
		cost[c] = uint8(len(quoted) - len(`"c"`))
	}
	return cost
}()

// escapedLen returns an upper bound on the length of text in a JSON string.
func escapedLen[T string | []byte](text T) int {
	n := len(text)
	for i := 0; i < len(text); i++ {
		if c := text[i]; c < utf8.RuneSelf {
			n += int(escapeCost[c])
			continue
		}
		r, size := utf8.DecodeRuneInString(string(text[i:min(i+utf8.UTFMax, len(text))]))
		if r == '\u2028' || r == '\u2029' || size == 1 { // An invalid byte is replaced.
			n += len(`\ufffd`) - size
		}
		i += size - 1
	}
	return n
}
