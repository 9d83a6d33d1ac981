package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
)

var (
	errNoPrimary     = errors.New("the cluster has no writable primary")
	errBehind        = errors.New("this node's replica is behind the client's bookmark, and no primary is reachable")
	errNoApplication = errors.New("the application on this node is not running, and no primary is reachable")
	errTooMany       = errors.New("too many requests are waiting")
	errUnconfirmed   = errors.New("a majority has not confirmed the commits")
)

// A request that cannot be delivered yet is retried with exponential backoff between these intervals, or
// sooner if the cluster state ([View]) changes.
const (
	minRetryInterval = 5 * time.Millisecond
	maxRetryInterval = 25 * time.Millisecond
)

// If more than fewHeld requests are held, their retries would slow down the failover that they are waiting for. Each
// then also waits for a notification, but at most for heldSpacing per held request. Together they still retry
// every few milliseconds, and the first that succeeds wakes the others.
const (
	fewHeld     = 8
	heldSpacing = 10 * time.Millisecond
	maxHeldWait = time.Second
)

// delivery is the state of one request across all attempts to deliver it to an application. Only the request's
// handler goroutine modifies it, except for the body and the atomic fields, which are safe for concurrent use.
type delivery struct {
	p        *Proxy
	w        http.ResponseWriter
	class    class
	fromPeer bool // true if another node's proxy forwarded the request; that proxy sets the client's cookies
	// The marks field identifies, for each database, the newest commit that the client has read or written. It
	// comes from the request's Lsnode-Bookmark header and cookies.
	marks Marks
	body  replay

	arrived time.Time // when the request's header had been read
	began   time.Time // when delivery started, which is after a small body had been read too

	streaming atomic.Bool // a response of unknown length has started
	endless   atomic.Bool // that response is a WebSocket or an event stream

	// A client's cookies and headers name the commits that it has already seen. marksLost is true if one of
	// those commits was lost in a failover or belongs to an unknown database. The response then replaces the
	// cookies.
	marksLost bool
	// appDown is true if the proxy has just tried to serve a read from this follower's own application server,
	// and that attempt failed. The next attempt then goes to the primary, if there is one.
	appDown    bool
	sent       bool // an application may have received the request
	deliveries int  // number of attempts that may have reached an application
	// This field holds the epoch in which this node was primary when the request went to the local application.
	// It is 0 if the node was not accepting writes. The proxy uses it to detect a change of primary during the
	// request.
	writable uint64
	// The before field holds each database's position from just before the request. After a write, the proxy
	// waits for a quorum only on databases that have advanced. The field is empty unless Rules.Sync enables
	// that wait.
	before Marks
	// syncChanges replaces that comparison if the cluster is a [ChangeTracker].
	syncChanges func(context.Context) error
	// standby is the value of headerStandby while the primary forwards the request to a follower.
	standby []string
}

// run delivers the request to an application, retrying for a limited time. It never resends a write that may
// have arrived, and gives up if too many requests are already waiting.
func (t *delivery) run(r *http.Request) (Outcome, error) {
	holdUntil, sendBy := t.p.deadlines(t.began)
	release := func() {}
	defer func() { release() }()
	for interval := time.Duration(0); ; {
		view, deliveries := t.p.cfg.Cluster.View(), t.deliveries
		outcome, err := t.try(sendBy, r, view)
		if err == nil && interval > 0 {
			t.p.delivered.Notify()
		}
		if err == nil || t.isPermanent(err) {
			return outcome, err
		}
		if t.deliveries > deliveries { // the time that a read spent at an application does not count as held
			holdUntil, sendBy = t.p.deadlines(time.Now())
		}
		if interval == 0 {
			if t.p.held.Add(1) > int64(t.p.cfg.MaxHeld) {
				t.p.held.Add(-1)
				return Failed, fmt.Errorf("%w: %w", errTooMany, err)
			}
			release = func() { t.p.held.Add(-1) }
		}
		interval = backoff.Double(interval, minRetryInterval, maxRetryInterval)
		t.p.awaitRetry(r.Context(), view, interval, holdUntil)
		if r.Context().Err() != nil || !time.Now().Before(holdUntil) {
			return Failed, err
		}
	}
}

// awaitRetry blocks until a held request, whose last attempt used view, should be retried.
func (p *Proxy) awaitRetry(ctx context.Context, view View, interval time.Duration, holdUntil time.Time) {
	var delivered <-chan struct{}
	defer p.waiting.Add(-1)
	if held := p.waiting.Add(1); held > fewHeld {
		delivered = p.delivered.Next()
		backoff.Sleep(ctx, min(interval, time.Until(holdUntil))) // limits the rate if notifications are frequent
		interval = min(rand.N(min(time.Duration(held)*heldSpacing, maxHeldWait)), time.Until(holdUntil)-maxRetryInterval)
	}
	select {
	case <-view.Changed:
	case <-delivered:
	case <-time.After(min(interval, time.Until(holdUntil))):
	case <-ctx.Done():
	}
}

// deadlines returns until when a request is held, and by when it must have been sent, if it has been waiting
// since the given time.
func (p *Proxy) deadlines(since time.Time) (holdUntil, sendBy time.Time) {
	return since.Add(p.cfg.Rules.Hold), since.Add(max(p.cfg.Rules.Hold, dialTimeout))
}

// maxDeliveries limits how many times an unanswered request is sent to an application, because the request
// itself may be causing crashes.
const maxDeliveries = 3

// isPermanent reports whether the request must not be retried after err.
func (t *delivery) isPermanent(err error) bool {
	return errors.Is(err, ErrDeposed) || errors.Is(err, errUnconfirmed) ||
		t.sent && t.class.mayWrite() || t.deliveries >= maxDeliveries || !t.body.replayable() ||
		t.class == passthrough && !errors.Is(err, errDrained)
}

// try makes one attempt to deliver the request to an application, or returns an error if no node can handle it
// now. The time argument is the deadline for sending the request.
func (t *delivery) try(sendBy time.Time, r *http.Request, view View) (Outcome, error) {
	self, _ := t.p.cfg.Cluster.Self()
	remotePrimary := view.Primary != "" && view.Primary != self
	drained := t.p.requests.isClosed()
	switch {
	case t.class == passthrough, view.Writable != 0:
		t.writable, t.before = view.Writable, t.p.syncBaseline()
		if err := t.attempt(sendBy, r, t.p.local, ""); err != nil {
			return t.tryStandby(sendBy, r, err)
		}
		return Local, nil
	case t.class == read && view.Readable && !t.appDown && !drained && t.waitForReplica(r.Context(), sendBy, remotePrimary):
		t.writable = 0
		err := t.attempt(sendBy, r, t.p.local, "")
		// If the local application is down, or has stopped while handling the request, try the primary next.
		t.appDown = err != nil
		return Local, err
	case remotePrimary:
		t.appDown = false
		return Forwarded, t.attempt(sendBy, r, t.p.remote, view.Primary)
	case drained && view.Primary == self:
		return Failed, errDrained
	case t.appDown, drained:
		t.appDown = false
		return Failed, errNoApplication
	case t.class == read && view.Readable:
		return Failed, errBehind
	}
	return Failed, errNoPrimary
}

// waitForReplica waits briefly for this node to catch up with the commits that the client has seen, and reports
// whether it did.
//
// It returns false immediately if the proxy cannot tell which commits the client has seen, or if one of them is
// known to be lost.
func (t *delivery) waitForReplica(ctx context.Context, sendBy time.Time, remotePrimary bool) bool {
	if t.marks.Unknown || t.marksLost {
		return false
	}
	if len(t.marks.At) == 0 {
		return true
	}
	wait := maxRetryInterval
	if remotePrimary {
		wait = max(t.p.cfg.Rules.Wait, 0)
	}
	ctx, cancel := context.WithTimeout(ctx, min(wait, time.Until(sendBy)))
	defer cancel()
	err := t.p.cfg.Cluster.Reach(ctx, t.marks)
	t.marksLost = errors.Is(err, ErrLost)
	return err == nil
}
