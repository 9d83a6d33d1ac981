package app

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/optional/lifecycle"
)

const (
	// promptResponse is the longest time in which a page counts as responding promptly.
	promptResponse = time.Second
	// guessTimeout replaces probeTimeout for a guess, so that an application with a slow page becomes healthy.
	guessTimeout = time.Minute
	// unknownPatience is how long ambiguous results keep requests from an application whose usual response is unknown.
	unknownPatience = 2 * time.Second
	// unusedPath is the page that a guess requests under a visitor's name, relative to "/".
	unusedPath = "lsnode-health"
)

// guesses reports whether h is the default check outside a deploy. A failed connection or status 502 then shows that
// the application is loading. Status 503, status 504 and silence are ambiguous, because they may be usual for the page.
func (h healthCheck) guesses() bool { return h.implicit && !h.deploy }

// named reports whether h addresses the application under a visitor's name.
func (h healthCheck) named() bool { return h.origin != origin{} }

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

// withVisitorsName returns the default check under the name that a deploy has selected, or else under a recent
// visitor's, if there is one. Applications such as Django mail their administrators about each request for an unknown
// name.
//
// A check with a name requests unusedPath. The home page may be slow, or it may call its own site under that name. The
// proxy would hold that call until the check has passed.
func (a *Supervisor) withVisitorsName(check healthCheck) healthCheck {
	if visitors := a.origins.list(); !check.named() && len(visitors) > 0 {
		check.origin = visitors[0]
	}
	if check.named() {
		check.url += unusedPath
	}
	return check
}

// fetchGuess requests the page for [Supervisor.guess], under a visitor's name if possible.
//
// With that name, the check runs the application's code, and even its error page may be slow or call the site. A silence
// therefore withholds requests only for unknownPatience. After an ambiguous status, such as a maintenance page's, a request
// without the name decides, because an application that rejects it has loaded.
func (a *Supervisor) fetchGuess(ctx context.Context, check healthCheck, s child.State) (status int, err error) {
	fetch := func(h healthCheck) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, guessTimeout)
		defer cancel()
		return h.fetch(ctx)
	}
	visit := a.withVisitorsName(check)
	if !visit.named() {
		return fetch(check)
	}
	until := a.intent.guessUntil.Load()
	release := time.AfterFunc(unknownPatience, func() { a.intent.guessUntil.CompareAndSwap(until, new(time.Now())) })
	status, err = fetch(visit)
	release.Stop()
	ambiguous := lifecycle.Loading(status) && status != http.StatusBadGateway && status != check.previous
	neverResponds := err != nil && a.overdue(s)
	if ambiguous || neverResponds {
		check.origin = origin{}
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
	}
}
