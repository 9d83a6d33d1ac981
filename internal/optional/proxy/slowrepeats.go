package proxy

// A page that times out on the followers usually times out on the primary too. Repeating each such read would move the load of
// all followers to the one application that can write. So after a slow repetition has failed there, the primary runs the slow
// repetitions of that path one at a time. The others wait, and their clients receive the follower's response if no turn comes.
//
// One broken page must not delay the other pages of a cold cache. But a failure of a second path extends the limit to all paths,
// because a crawler can reach one page under many.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

const (
	// repeatedSlow is the value of headerRepeated if the follower's attempt took longer than slowAttempt.
	repeatedSlow = "slow"
	slowAttempt  = time.Second
	// slowLimitPeriod is how long slow repetitions take turns after one has failed.
	slowLimitPeriod = time.Minute
	// maxSlowWaiters limits the repetitions that wait for a turn, because each counts against Config.MaxConns.
	maxSlowWaiters = 64
)

var errNoSlowTurn = errors.New("a slow read has failed on the primary too, so it repeats only one at a time")

// slowLimit tells which slow repetitions take turns, given the recent failures.
type slowLimit struct {
	path      string    // of the latest failure
	pathUntil time.Time // when the limit for that path ends
	siteUntil time.Time // when the limit for all paths ends
}

func (l *slowLimit) recordFailure(path string, now time.Time) {
	until := now.Add(slowLimitPeriod)
	if path != l.path && now.Before(l.pathUntil) {
		l.siteUntil = until
	}
	l.path, l.pathUntil = path, until
}

// slowRepeats admits the slow repetitions of all followers to the primary's application. It is safe for concurrent use.
type slowRepeats struct {
	mu      sync.Mutex
	running []string // the paths of the repetitions whose response header has not arrived
	waiting int
	limit   slowLimit
	ended   notify.Notifier // notified when running shrinks

	abandoned atomic.Bool // a repetition continues without its client
}

// begin blocks until a repetition may run, and reports whether it may. It fails if ctx is done first, or if maxWaiters
// repetitions already wait. After a success, the caller must call end.
func (s *slowRepeats) begin(ctx context.Context, path string, maxWaiters int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.mustWaitLocked(path, time.Now()) {
		if ctx.Err() != nil || s.waiting >= maxWaiters {
			return false
		}
		s.awaitChangeLocked(ctx)
	}
	s.running = append(s.running, path)
	return true
}

func (s *slowRepeats) mustWaitLocked(path string, now time.Time) bool {
	if now.Before(s.limit.siteUntil) {
		return len(s.running) > 0
	}
	return now.Before(s.limit.pathUntil) && path == s.limit.path && slices.Contains(s.running, path)
}

// awaitChangeLocked releases the lock until a repetition or the limit has ended, or ctx is done.
func (s *slowRepeats) awaitChangeLocked(ctx context.Context) {
	until := s.limit.siteUntil
	if !time.Now().Before(until) {
		until = s.limit.pathUntil
	}
	ended, lifted := s.ended.Next(), time.After(time.Until(until))
	s.waiting++
	s.mu.Unlock()
	select {
	case <-ended:
	case <-lifted:
	case <-ctx.Done():
	}
	s.mu.Lock()
	s.waiting--
}

// end records the outcome of a repetition that begin has admitted.
func (s *slowRepeats) end(path string, failed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.running, path)
	s.running = slices.Delete(s.running, i, i+1)
	if failed {
		s.limit.recordFailure(path, time.Now())
	}
	s.ended.Notify()
}

// abandon reports whether a repetition may continue although its client has left. If so, the caller must call release when
// that repetition ends. One is enough to learn that the page fails; more would pile up in an application that cancels its work.
func (s *slowRepeats) abandon() (release func(), ok bool) {
	return func() { s.abandoned.Store(false) }, s.abandoned.CompareAndSwap(false, true)
}

// runSlowRepeat is [delivery.run] for a slow repetition on the primary.
//
// One repetition at a time continues until the response header arrives, even if its client has left. Most applications keep
// their worker busy in that case, and the status shows whether the limit is needed.
func (t *delivery) runSlowRepeat(r *http.Request) (Outcome, error) {
	path := r.URL.Path
	wait, cancel := context.WithTimeout(r.Context(), t.p.cfg.Rules.Hold)
	admitted := t.p.slowRepeats.begin(wait, path, min(maxSlowWaiters, t.p.cfg.MaxConns/4))
	if cancel(); !admitted {
		return Failed, errNoSlowTurn
	}
	var once sync.Once
	ended := make(chan struct{})
	end := func(failed bool) {
		once.Do(func() {
			t.p.slowRepeats.end(path, failed)
			close(ended)
		})
	}
	defer func() { end(t.sent) }() // an application that has received the request may have crashed on it
	t.onStatus = func(status int) { end(status >= http.StatusInternalServerError || mayBeRefusedWrite(r, status)) }
	draining, settling := t.p.drainBegun.Next(), t.p.settleBegun.Next()
	r, release := delayCancel(r, func(ctx context.Context) {
		if release, ok := t.p.slowRepeats.abandon(); ok {
			defer release()
			select {
			case <-time.After(slowLimitPeriod): // an application that never responds must not keep the turn
				end(true)
			case <-draining:
			case <-settling:
			case <-ended:
			case <-ctx.Done():
				return // the handler records the outcome
			}
		}
		end(false) // a canceled request is no evidence
	})
	defer release()
	t.began = time.Now()
	return t.run(r)
}
