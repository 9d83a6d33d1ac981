package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/lsnode/lsnode/node/api"
)

// authorization is a request or an open SQL transaction that may continue only while its token is valid.
type authorization struct {
	valid  func() bool // repeats the check that admitted the request
	revoke func()      // ends the request or transaction; must not block
}

// watch calls revoke, at most once, when a request's token is found to be invalid. It checks the token
// immediately and whenever the accepted tokens change.
//
// The returned function stops the checks. Like [time.Timer.Stop], it returns true if it has prevented the call
// to revoke.
func (a *Access) watch(valid func() bool, revoke func()) (release func() bool) {
	auth := &authorization{valid: valid, revoke: revoke}
	a.active.Store(auth, struct{}{})
	a.recheck(auth) // the tokens may have changed since the request was admitted
	return func() bool { return a.remove(auth) }
}

// Recheck checks the token of every request and SQL transaction in progress, and ends those whose token is no
// longer valid. SQL statements and transactions get a few seconds to finish first. Most administrative
// operations, such as a switchover, are not interrupted once they have started. Neither is a command that
// "lsnode once" or "lsnode on-primary" is running.
//
// Call Recheck after the result of [Config.Tokens] has changed. [Access.Set] calls it automatically.
func (a *Access) Recheck() {
	a.rechecks.Add(1)
	for auth := range a.active.Range {
		a.recheck(auth.(*authorization))
	}
}

func (a *Access) recheck(auth *authorization) {
	if !auth.valid() && a.remove(auth) {
		auth.revoke()
	}
}

func (a *Access) remove(auth *authorization) bool {
	_, found := a.active.LoadAndDelete(auth)
	return found
}

// releaseKey is the context key for a function that exempts a running request from token revocation. After that
// function is called, revoking the token no longer cancels the request.
type releaseKey struct{}

// whileValid returns a context that is canceled with [api.ErrRevoked] when the request's token is no longer valid.
// It uses the callback to check the token whenever the tokens change. The caller must call the returned
// function when the request ends.
func (a *Access) whileValid(ctx context.Context, valid func() bool) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	release := a.watch(valid, func() { cancel(api.ErrRevoked) })
	return context.WithValue(ctx, releaseKey{}, release), func() {
		release()
		cancel(nil)
	}
}

// exempt lets a request that requireAuth has admitted continue even if its token is revoked later. It
// returns false if the token is already revoked.
func exempt(ctx context.Context) bool {
	release, watched := ctx.Value(releaseKey{}).(func() bool)
	return !watched || release()
}

// revoked reports whether ctx was canceled because the request's token is no longer valid.
func revoked(ctx context.Context) bool { return errors.Is(context.Cause(ctx), api.ErrRevoked) }

// rejectRevoked responds with 401 and returns true if the request's token is no longer valid. Clients repeat the
// request after a 401, so call it only if the request has changed nothing or is idempotent.
func rejectRevoked(w http.ResponseWriter, r *http.Request) bool {
	if !revoked(r.Context()) {
		return false
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode", error="invalid_token"`)
	writeError(w, http.StatusUnauthorized, r.URL.Path+": "+api.ErrRevoked.Error())
	return true
}
