package proxy

import (
	"errors"
	"time"
)

// errHookPending means that a request was kept from an application that the promote hook may be about to restart. The hook
// may have another purpose, so this error never fails a request: one that cannot be held any longer is delivered.
var errHookPending = errors.New("the promote hook has not finished")

// errOpening means that a new primary accepts no writes yet, but is making progress with its databases.
var errOpening = errors.New("the new primary is still opening its databases")

const (
	// extendedHold is how long a request is held for an application that lsnode is restarting, or for a primary that is
	// opening its databases, unless Rules.Hold is set.
	extendedHold = 30 * time.Second
	// restartRecheck is how long such a request stays held after the last evidence of that restart or progress.
	restartRecheck = 2 * time.Second
)

// hold is the time that one request may use while it waits for a retry.
type hold struct {
	p            *Proxy
	since, until time.Time
	limit        time.Time // the latest value of until; see maxTotalHold
	forQuorum    bool      // the request counts in Proxy.heldForQuorum
	counted      bool      // the request counts in Proxy.held
	overLimit    bool      // the request has exceeded Config.MaxHeld
	forHook      bool      // the last attempt ended with errHookPending
	awaited      bool      // the request has waited for a restart or a promotion
	// needsResponse is set if the client cannot repeat the request unless it learns that no application has received it.
	needsResponse bool
}

// setUntil moves the end of the hold, but not beyond its limit.
func (h *hold) setUntil(until time.Time) {
	if h.until = until; until.After(h.limit) {
		h.until = h.limit
	}
}

// sendBy returns by when the request must have been sent.
func (h *hold) sendBy() time.Time {
	if h.forHook && time.Until(h.until) < dialTimeout { // the hook must not use up the time for the delivery
		return time.Now().Add(dialTimeout)
	}
	return h.since.Add(max(h.until.Sub(h.since), dialTimeout))
}

// lasts reports whether the request can be held any longer.
func (h *hold) lasts() bool {
	mustRespond := h.needsResponse && h.p.closesSoon()
	return !h.overLimit && !mustRespond && time.Now().Before(h.until)
}

// admit reports whether the request is within Config.MaxHeld.
func (h *hold) admit() bool {
	if !h.counted {
		h.counted = true
		held := h.p.held.Add(1) - h.p.heldForQuorum.Load()
		h.overLimit = held > int64(h.p.cfg.MaxHeld) && !h.forQuorum
		h.observe()
	}
	return !h.overLimit
}

// isExtended reports whether the request may wait for longer than Rules.Hold.
func (h *hold) isExtended() bool { return h.until.Sub(h.since) > h.p.cfg.Rules.Hold }

// extend lets the request wait a little longer for a restart or promotion that is still under way.
func (h *hold) extend() {
	h.awaited = true
	if h.p.extendsHold {
		h.prolong(h.since.Add(min(time.Since(h.since)+restartRecheck, extendedHold)))
	}
}

// prolong lets the request wait until the given time.
//
// A stopping proxy closes its connections soon after Rules.Hold, so a request that needs a response must fail before that.
// Any other is better off with the closed connection: nginx then repeats it on another host, but passes on status 503.
func (h *hold) prolong(until time.Time) {
	if stoppedAt := h.p.stoppedAt.Load(); stoppedAt != nil && h.needsResponse {
		if last := stoppedAt.Add(h.p.cfg.Rules.Hold); until.After(last) {
			until = last
		}
	}
	if until.After(h.until) {
		h.setUntil(until)
	}
}

func (h *hold) release() {
	if h.counted {
		h.p.held.Add(-1)
	}
	if h.forQuorum {
		h.p.heldForQuorum.Add(-1)
	}
}
