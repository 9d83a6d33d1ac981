package archivevoter

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// BusyError says that the store takes no write of the record now, and has not taken this one.
type BusyError struct {
	After time.Duration // for how long, if the store says so; 0: it does not
	Err   error
}

// Error implements error.
func (e *BusyError) Error() string { return fmt.Sprintf("the store takes no write now: %v", e.Err) }

// Unwrap returns what the store has said.
func (e *BusyError) Unwrap() error { return e.Err }

// pace is how often the store takes a write of the record, as its refusals tell. Google Cloud Storage
// and Cloudflare R2 take one a second of one object. Who waits before a write puts into it what has
// come meanwhile; who is refused has waited for nothing. The zero value knows of no bound. It is safe
// for concurrent use.
type pace struct {
	mu      sync.Mutex
	next    time.Duration // nothing is to be sent before; guarded by mu
	wrote   time.Duration // when a write was confirmed last; guarded by mu
	refused time.Duration // until when a refusal counts for all writes; guarded by mu
}

const (
	// between writes a store of that kind wants so much.
	between = time.Second
	// believed is for how long one that has refused a write is taken for such a store.
	believed = 10 * time.Second
	// refusedAgain is how soon a write is tried again at the earliest.
	refusedAgain = 200 * time.Millisecond
)

// Refused takes note of a refusal. after is what the store says, of which no more than most counts.
func (p *pace) Refused(now, after, most time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refused = now + believed
	p.next = max(p.wrote+between, now+max(refusedAgain, min(after, most)))
}

// Taken takes note of a write.
func (p *pace) Taken(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wrote = now
	if now < p.refused {
		p.next = now + between
	}
}

// Await returns once a write may be sent, and tells whether it had to wait.
func (p *pace) Await(ctx context.Context, now func() time.Duration) (waited bool) {
	p.mu.Lock()
	wait := p.next - now()
	p.mu.Unlock()
	if wait <= 0 {
		return false
	}
	sleep(ctx, wait)
	return true
}
