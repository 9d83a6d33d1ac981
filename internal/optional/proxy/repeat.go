package proxy

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// headerRepeated marks a forwarded read that has failed on a follower. The primary treats it as an always-primary request.
const headerRepeated = "Lsnode-Repeated"

// errRepeated discards the local application's response, because the client has received the primary's instead.
var errRepeated = errors.New("the read was repeated on the primary")

// isListedRead reports whether r is a client's GET or HEAD of a path in Rules.ReplicaPaths. The operator has declared
// that such a page has no side effects. It may still fill a cache in the database, which fails on a replica.
func (t *delivery) isListedRead(r *http.Request) bool {
	return len(t.p.cfg.Rules.ReplicaPaths) > 0 && t.class == read && !t.fromPeer && r.Method != http.MethodOptions
}

// mayBeRefusedWrite reports whether a response's status can mean that the replica has refused a write. Django reports a failed
// update of a session with status 400. A session needs a cookie, which the bad requests of scanners lack.
func mayBeRefusedWrite(r *http.Request, status int) bool {
	mayBeSession := status == http.StatusBadRequest && slices.ContainsFunc(r.Cookies(), isApplicationCookie)
	return status == http.StatusInternalServerError || mayBeSession
}

func isApplicationCookie(c *http.Cookie) bool {
	return c.Name != CookieBookmark && c.Name != CookieSeen
}

// repeatIfFailed repeats a listed read on the primary if resp, the local application's response, may be due to a refused write.
// It reports whether the client has received the primary's response. Otherwise, resp can still be passed on.
func (a *attempt) repeatIfFailed(resp *http.Response) bool {
	t, r := a.delivery, a.request
	if resp.Request.URL.Host != applicationHost || !t.isListedRead(r) {
		return false
	}
	canResend := r.ContentLength == 0 || t.body.complete.Load() && t.body.replayable()
	if mayBeRefusedWrite(r, resp.StatusCode) && canResend && a.repeat(resp) {
		return true
	}
	t.p.cfg.Supervisor.ReadServed()
	return false
}

// repeat delivers the request to the primary's application, at most once.
func (a *attempt) repeat(failed *http.Response) bool {
	t := a.delivery
	t.class, t.awaitsHook = primaryRead, true
	t.repeatsSlow = time.Since(t.tried) > slowAttempt
	t.onRepeated = func(status int) {
		// The primary's response may be a long download, for which neither the local application nor a drain should wait.
		_ = failed.Body.Close() // its content is not needed
		a.uncount()
		t.p.cfg.Supervisor.ReadRepeated(status)
	}
	defer func() { t.class, t.awaitsHook, t.onRepeated = read, false, nil }()
	err := t.repeatOnPrimary(a.request)
	if err != nil && err != errNoPrimary && a.request.Context().Err() == nil {
		t.p.cfg.Logger.Warn("cannot repeat a failed read on the primary; returning this node's response",
			"method", a.request.Method, "path", a.request.URL.Path, "error", err)
	}
	return err == nil
}

// repeatOnPrimary holds the request while the primary's application restarts, so that a deploy fails no page. It does not wait
// for an election, because the client can have a response now.
func (t *delivery) repeatOnPrimary(r *http.Request) error {
	h := hold{p: t.p}
	defer h.release()
	t.restartHold(&h)
	for interval := time.Duration(0); ; {
		view := t.p.cfg.Cluster.View()
		if !t.p.hasRemotePrimary(view) || !t.p.cfg.Cluster.Alive(view.Primary) {
			return errNoPrimary
		}
		err := t.attempt(time.Now().Add(dialTimeout), r, view.Primary)
		if err == nil && interval > 0 {
			t.p.delivered.Notify()
		}
		servesSoon := errors.Is(err, errRestarting) || errors.Is(err, errHookPending)
		if !servesSoon || !t.body.replayable() || !h.admit() {
			return err
		}
		h.extend()
		interval = backoff.Double(interval, minRetryInterval, maxRetryInterval)
		t.p.awaitRetry(r.Context(), view, interval, h.until)
		if r.Context().Err() != nil || !h.lasts() {
			return err
		}
	}
}

// isRepeating reports whether the current attempt repeats a failed read on the primary.
func (t *delivery) isRepeating() bool { return t.onRepeated != nil }

// repeatedValue returns the value of headerRepeated for the current attempt.
func (t *delivery) repeatedValue() string {
	if t.repeatsSlow {
		return repeatedSlow
	}
	return "1"
}
