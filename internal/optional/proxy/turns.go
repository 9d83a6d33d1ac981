package proxy

// A change of primary takes seconds if there are many databases. Hundreds of writes are held meanwhile, and all for the same
// reason. Their retries, each with its own connection, would slow down the new primary, and on a small host cost it its
// lease. So they take turns, and share the result, for as long as those turns are refused. If the application runs only on
// the primary, the same holds for reads. They take their own turns, because a node may serve reads while it refuses writes.

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// turnInterval is the time between two turns.
	turnInterval = 100 * time.Millisecond
	// refusalLifetime is how long one request's refusal keeps the others waiting. It ends their wait if an application has
	// accepted the later turns, but is slow to respond.
	refusalLifetime = 1500 * time.Millisecond
	// During the lastChance of its hold, a request relies only on a refusal that is younger than freshRefusal.
	lastChance   = 500 * time.Millisecond
	freshRefusal = 2 * turnInterval
)

// turns is the state that a proxy's held writes share, or its held reads. It is safe for concurrent use.
type turns struct {
	mu      sync.Mutex
	takenAt time.Time // when the last turn began
	last    sharedRefusal
}

// turns returns the turns that the request takes while it is held, or nil if it takes none.
func (t *delivery) turns() *turns {
	switch {
	case t.class.mayWrite():
		return &t.p.writeTurns
	case t.class == read && t.p.cfg.Supervisor.PrimaryOnly:
		return &t.p.readTurns
	}
	return nil
}

// sharedRefusal is a refusal that every request of its kind would get. The zero value means none.
type sharedRefusal struct {
	at      time.Time
	opening bool // the primary is making progress with its databases
}

// noteRefusal records why a request is held. A primary that only waits for its application or hook can afford the retries.
func (s *turns) noteRefusal(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = sharedRefusal{at: time.Now(), opening: errors.Is(err, errOpening)}
	awaitsApplication := errors.Is(err, errRestarting) || errors.Is(err, errHookPending)
	unshared := awaitsApplication || errors.Is(err, ErrQuorumBehind) // each write waits for the commits of its own arrival
	if unshared && !s.last.opening {
		s.last = sharedRefusal{}
	}
}

// end records that an application has responded to a request, and reports whether others may be waiting for a turn.
func (s *turns) end() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	refused := !s.last.at.IsZero()
	s.last = sharedRefusal{}
	return refused
}

// take returns the last refusal, and whether it is the caller's turn.
func (s *turns) take() (sharedRefusal, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := time.Since(s.takenAt) >= turnInterval
	if due {
		s.takenAt = time.Now()
	}
	return s.last, due
}

// lifetime returns for how much longer a request may rely on the refusal, given the rest of its hold.
func (r sharedRefusal) lifetime(rest time.Duration) time.Duration {
	age := time.Since(r.at)
	lifetime := min(refusalLifetime-age, rest-lastChance)
	if r.opening {
		lifetime = max(lifetime, min(freshRefusal-age, rest))
	}
	return lifetime
}

// awaitTurn blocks until a held request should be retried, or its hold has ended.
func (h *hold) awaitTurn(ctx context.Context, shared *turns) {
	p := h.p
	defer p.waiting.Add(-1)
	if p.waiting.Add(1) <= fewHeld || !p.cfg.Supervisor.ManyDatabases() {
		return
	}
	for ctx.Err() == nil && h.lasts() && p.stoppedAt.Load() == nil {
		delivered := p.delivered.Next()
		refusal, isTurn := shared.take()
		if refusal.opening && time.Since(refusal.at) < refusalLifetime {
			h.extend()
		}
		if isTurn {
			return
		}
		wait := refusal.lifetime(time.Until(h.until))
		if wait <= 0 {
			h.awaitCPU(ctx) // all held requests get here at once
			return
		}
		select {
		case <-delivered:
		case <-time.After(min(heldWait(p.waiting.Load()), wait)):
		case <-ctx.Done():
		}
	}
}

// awaitCPU waits while the process has a backlog of work, but leaves most of the hold for the attempt.
func (h *hold) awaitCPU(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, (time.Until(h.until)-lastChance)/2)
	defer cancel()
	h.p.cfg.Supervisor.AwaitCPU(ctx)
}
