package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

var (
	errNoPrimary     = errors.New("no node is primary with its databases open at present")
	errBehind        = errors.New("the copy on this node has not reached what the client has seen, and no primary answers")
	errNoApplication = errors.New("the application on this node is not up, and no primary answers")
	errTooMany       = errors.New("too many requests are held already")
	errUnconfirmed   = errors.New("a majority has not confirmed the commits")
)

// A request that is held looks again at least so often.
const (
	lookFirst   = 5 * time.Millisecond
	lookLongest = 25 * time.Millisecond
)

// trip is one request's way to an application. One goroutine uses it.
type trip struct {
	p     *Proxy
	w     http.ResponseWriter
	class class
	inner bool  // it comes from another node's proxy, which knows the client
	marks Marks // that the client brought
	body  replay
	began time.Time

	lost     bool   // the marks are on a line that is gone: the answer's replace them
	absent   bool   // the application here was not up at the last try
	sent     bool   // an application may have got the request
	broken   int    // how often one has got it and not answered
	writable uint64 // the epoch in which it was handed to the application here; 0: as to a follower's
	before   Marks  // what readers here saw then
}

// run brings the request to an application that answers it, again and again where
// that is harmless, until it is held for too long.
func (t *trip) run(r *http.Request) (Outcome, error) {
	t.began = time.Now()
	hold, cancel := context.WithTimeout(r.Context(), max(t.p.cfg.Rules.Hold, 0))
	defer cancel()
	start, cancelStart := context.WithTimeout(r.Context(), max(t.p.cfg.Rules.Hold, dialTimeout))
	defer cancelStart()
	release := func() {}
	defer func() { release() }()
	for look := time.Duration(0); ; {
		view := t.p.cfg.Cluster.View()
		outcome, err := t.try(start, r, view)
		if err == nil || t.final(err) {
			return outcome, err
		}
		if look == 0 {
			if look = lookFirst; t.p.held.Add(1) > int64(t.p.cfg.MaxHeld) {
				t.p.held.Add(-1)
				return Failed, fmt.Errorf("%w: %w", errTooMany, err)
			}
			release = func() { t.p.held.Add(-1) }
		}
		select {
		case <-view.Changed:
		case <-time.After(look):
			look = min(2*look, lookLongest)
		case <-hold.Done():
		}
		if hold.Err() != nil {
			return Failed, err
		}
	}
}

// mostBroken is how many applications may break over a request: it may be what breaks them.
const mostBroken = 3

// final tells whether a request that failed can't be tried again.
func (t *trip) final(err error) bool {
	return errors.Is(err, ErrDeposed) || errors.Is(err, errUnconfirmed) ||
		t.sent && t.class == write || t.broken >= mostBroken || t.class == pass || !t.body.again()
}

// try hands the request on once, if somebody can answer it now. start bounds what
// is before that.
func (t *trip) try(start context.Context, r *http.Request, view View) (Outcome, error) {
	self, _ := t.p.cfg.Cluster.Self()
	elsewhere := view.Primary != "" && view.Primary != self
	switch {
	case t.class == pass, view.Writable != 0:
		t.writable, t.before = view.Writable, t.p.cfg.Cluster.Seen()
		return Local, t.attempt(start, r, t.p.local, "")
	case t.class == read && view.Readable && !t.absent && t.reached(start, elsewhere):
		t.writable = 0
		err := t.attempt(start, r, t.p.local, "")
		// Where the application runs on the primary only, that is who answers.
		t.absent = err != nil && !t.sent
		return Local, err
	case elsewhere:
		t.absent = false
		return Forwarded, t.attempt(start, r, t.p.remote, view.Primary)
	case t.absent:
		t.absent = false
		return Failed, errNoApplication
	case t.class == read && view.Readable:
		return Failed, errBehind
	}
	return Failed, errNoPrimary
}

// reached tells whether the copies here have what the client has seen, for which
// it waits: briefly if the primary can answer, else as long as it is held.
func (t *trip) reached(start context.Context, elsewhere bool) bool {
	if t.marks.Unknown || t.lost {
		return false
	}
	wait := lookLongest
	if elsewhere {
		wait = max(t.p.cfg.Rules.Wait, 0)
	}
	ctx, cancel := context.WithTimeout(start, wait)
	defer cancel()
	err := t.p.cfg.Cluster.Reach(ctx, t.marks)
	t.lost = errors.Is(err, ErrLost)
	return err == nil
}
