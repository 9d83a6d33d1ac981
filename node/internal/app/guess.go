package app

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/child"
	"github.com/lsnode/lsnode/node/internal/lifecycle"
)

const (
	// promptResponse is the longest time in which a page counts as responding promptly.
	promptResponse = time.Second
	// guessTimeout replaces probeTimeout for a guess, so that an application with a slow page becomes healthy.
	guessTimeout = time.Minute
	// unknownPatience is how long ambiguous results keep requests from an application whose usual response is unknown.
	unknownPatience = 2 * time.Second
)

// guesses reports whether h is the default check outside a deploy. A failed connection or status 502 then shows that
// the application is loading. Status 503, status 504 and silence are ambiguous, because they may be usual for the page.
func (h healthCheck) guesses() bool { return h.implicit && !h.deploy }

// guessPatience returns how long ambiguous results keep requests from the application, given how its previous process
// responded. The status is 0 if that is unknown.
func guessPatience(status int, slow bool) time.Duration {
	switch {
	case status == 0:
		return unknownPatience
	case slow || lifecycle.Loading(status):
		return 250 * time.Millisecond // enough for a web server to respond with 502
	}
	return time.Hour // [Supervisor.overdue] ends the wait
}

// guess performs one check that [healthCheck.guesses], of the process that s describes. The checks continue after
// intent.guessUntil, because only the final response tells the next process what is usual.
func (a *Supervisor) guess(ctx context.Context, check healthCheck, s child.State) (status int, err error) {
	a.intent.guessUntil.CompareAndSwap(nil, new(time.Now().Add(guessPatience(check.previous, a.slowPage.Load()))))
	status, err = a.fetchGuess(ctx, check, s)
	if status == http.StatusBadGateway || err != nil && !errors.Is(err, context.DeadlineExceeded) {
		a.intent.guessUntil.Store(nil)
	}
	switch {
	case err != nil, !lifecycle.Loading(status), status == check.previous && status != http.StatusBadGateway:
	case a.overdue(s):
		a.Shared.Logger.Warn("the application still seems to be loading; if this page is expected to fail, "+
			"set --exec-health to another one", "url", check.url, "status", status)
	default:
		err = fmt.Errorf("%s: status %d", check.url, status)
	}
	return status, err
}

// withVisitorsName returns the default check with the origin of a recent visitor, if there is one and no deploy has
// selected another. Applications such as Django mail their administrators about each request for an unknown name.
//
// A page that is known to be slow is requested without the name, because running it could occupy the only worker.
func (a *Supervisor) withVisitorsName(check healthCheck) healthCheck {
	if a.origins.slowRoot.Load() {
		return check
	}
	if visitors := a.origins.list(); check.origin == (origin{}) && len(visitors) > 0 {
		check.origin = visitors[0]
	}
	return check
}

// fetchGuess requests the page for [Supervisor.guess], under a visitor's name if possible.
//
// With that name, the check reaches a page that may be slow or under maintenance, whereas the previous response may have
// been a prompt rejection. After a change of name, that response therefore counts as unknown during a silence. After an
// ambiguous status, a request without the name decides, because an application that rejects it has loaded.
func (a *Supervisor) fetchGuess(ctx context.Context, check healthCheck, s child.State) (status int, err error) {
	fetch := func(h healthCheck) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, guessTimeout)
		defer cancel()
		status, err := h.fetch(ctx)
		if err == nil && !lifecycle.Loading(status) {
			a.lastName.Store(&h.origin)
		}
		return status, err
	}
	named := a.withVisitorsName(check)
	if named.origin == check.origin {
		return fetch(check)
	}
	until := a.intent.guessUntil.Load()
	release := time.AfterFunc(unknownPatience, func() { a.intent.guessUntil.CompareAndSwap(until, new(time.Now())) })
	if last := a.lastName.Load(); last != nil && *last == named.origin {
		release.Stop()
	}
	status, err = fetch(named)
	release.Stop()
	ambiguous := lifecycle.Loading(status) && status != http.StatusBadGateway && status != check.previous
	neverResponds := err != nil && a.overdue(s)
	if ambiguous || neverResponds {
		return fetch(check)
	}
	return status, err
}

// timePage records whether the default check's page is slow, given the duration of the check that passed. That check
// may have waited for the application to load, so a second one decides, unless the page is known to be slow.
func (a *Supervisor) timePage(ctx context.Context, check healthCheck, took time.Duration) {
	slow := took > promptResponse
	if wasSlow := a.slowPage.Swap(slow); slow && !wasSlow {
		ctx, cancel := context.WithTimeout(ctx, promptResponse)
		defer cancel()
		status, _ := a.withVisitorsName(check).fetch(ctx)
		a.slowPage.Store(status == 0)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			a.origins.slowRoot.Store(true)
		}
	}
}
