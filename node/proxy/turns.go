package proxy

// A change of primary takes seconds if there are many databases. Hundreds of writes are held meanwhile, and all for the same
// reason. Their retries, each with its own connection, would slow down the new primary, and on a small host cost it its
// lease. So they take turns, and share the result, until one of them is delivered.

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// turnInterval is the time between two turns.
	turnInterval = 100 * time.Millisecond
	// lastChance is the end of a hold, during which a request needs no turn, unless the primary is known to be still opening.
	lastChance = 500 * time.Millisecond
)

// turns is the state that a proxy's held writes share. It is safe for concurrent use.
type turns struct {
	mu          sync.Mutex
	takenAt     time.Time // when the last turn began
	deliveredAt time.Time // when a held write was last delivered
	servesSoon  time.Time // when a refusal last justified a longer hold
	opening     bool      // the last refusal came from a primary that was opening its databases
}

// noteDelivery lets every write retry that is held now.
func (s *turns) noteDelivery() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveredAt = time.Now()
}

// noteRefusal records the error of an attempt, and whether it has extended the hold.
func (s *turns) noteRefusal(err error, extended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opening = errors.Is(err, errOpening)
	if extended {
		s.servesSoon = time.Now()
	}
}

// take reports whether a write may retry, given the start of its last attempt.
func (s *turns) take(tried time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := time.Since(s.takenAt) >= turnInterval
	if due {
		s.takenAt = time.Now()
	}
	return due || !s.deliveredAt.Before(tried)
}

// outlook reports whether a request has just found a reason to extend the hold, and whether that is a primary's opening.
func (s *turns) outlook() (servesSoon, opening bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	servesSoon = time.Since(s.servesSoon) < restartRecheck
	return servesSoon, servesSoon && s.opening
}

// awaitTurn blocks until a held write should be retried, or its hold has ended. Its last attempt started at tried.
func (h *hold) awaitTurn(ctx context.Context, tried time.Time) {
	p := h.p
	for ctx.Err() == nil && !p.stopping.Load() && p.held.Load() > fewHeld && p.cfg.Supervisor.ManyDatabases() {
		delivered := p.delivered.Next()
		servesSoon, opening := p.turns.outlook()
		if servesSoon {
			h.extend()
		}
		spare := time.Until(h.until)
		if !opening {
			spare -= lastChance
		}
		if spare <= 0 || p.turns.take(tried) {
			p.awaitCPU(ctx, spare/2) // a delivery releases all writes at once
			return
		}
		select {
		case <-delivered:
		case <-time.After(min(heldWait(p.held.Load()), spare)):
		case <-ctx.Done():
		}
	}
}

// awaitCPU waits while the process has a backlog of work, but no longer than limit.
func (p *Proxy) awaitCPU(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p.cfg.Supervisor.AwaitCPU(ctx)
}
