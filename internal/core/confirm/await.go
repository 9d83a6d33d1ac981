package confirm

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// ErrInterrupted means that a sync succeeded, but a failover may have lost the commit before that.
var ErrInterrupted = errors.New("the database has been read-only in the meantime, so earlier commits may be lost")

const (
	// maxImprecise limits the immediate syncs for a commit that is too close to one end of a period. A term's first commit
	// can start within a millisecond of it, and a busy host rarely responds that fast, so further syncs follow after pauses.
	maxImprecise = 50
	// maxPending limits those, and the wait for a primary that is stuck while it opens or hands over the database.
	maxPending = 10 * time.Second
	// maxPendingPoll is the longest pause between syncs while the outcome is pending.
	maxPendingPoll = 20 * time.Millisecond
)

// Response is the outcome of one sync.
type Response struct {
	Sent, Received time.Time // on the caller's clock; the node measured its durations in between
	// OpenMS is for how many whole milliseconds the database had been writable when the sync succeeded. It is 0 if the
	// database has been writable since the node started.
	OpenMS int64
	Err    error
	Evidence
}

// verdict is what a response proves about a commit. The lower of two verdicts is the more cautious one.
type verdict int

const (
	unconfirmed verdict = iota
	pending             // the node does not know yet
	imprecise           // a faster response may confirm the commit
	confirmed
)

// Await calls sync until a response decides about the commit with the given start. It returns no error if the last
// response confirms the commit, and also returns the period if that was the proof. It waits for a pending outcome or a
// more precise response only until ctx is done, and for at most maxPending.
func Await(ctx context.Context, start time.Time, sync func() Response) (*Period, error) {
	poll := backoff.Backoff{Min: time.Millisecond, Max: maxPendingPoll}
	deadline := time.Now().Add(maxPending)
	pause := func() bool { return time.Now().Before(deadline) && poll.Wait(ctx) }
	for imprecisions := 0; ; {
		r := sync()
		again := false
		switch r.judge(start) {
		case confirmed:
			return r.HandedOver, nil
		case imprecise:
			imprecisions++
			again = imprecisions < maxImprecise || pause()
		case pending:
			again = pause()
		}
		switch {
		case again:
		case r.Err != nil:
			return nil, r.Err
		default:
			return nil, ErrInterrupted
		}
	}
}

func (r Response) judge(start time.Time) verdict {
	switch {
	case r.Err == nil && r.OpenMS == 0:
		return confirmed
	case r.Err == nil:
		opened := r.locate(time.Duration(r.OpenMS) * time.Millisecond)
		opened.earliest = opened.earliest.Add(-time.Millisecond) // OpenMS is rounded down
		return opened.precedes(start)
	case r.HandedOver != nil:
		started := r.locate(r.HandedOver.StartedAgo)
		ended := r.locate(r.HandedOver.EndedAgo)
		return min(started.precedes(start), ended.follows(start))
	case r.Pending:
		return pending
	}
	return unconfirmed
}

// moment bounds the time of an event at the node, on the caller's clock.
type moment struct{ earliest, latest time.Time }

// locate returns the moment of an event whose age the response reports.
func (r Response) locate(age time.Duration) moment {
	return moment{earliest: r.Sent.Add(-age), latest: r.Received.Add(-age)}
}

func (m moment) precedes(t time.Time) verdict {
	return verdictOf(m.latest.Before(t), m.earliest.Before(t))
}

func (m moment) follows(t time.Time) verdict {
	return verdictOf(m.earliest.After(t), m.latest.After(t))
}

func verdictOf(certain, possible bool) verdict {
	switch {
	case certain:
		return confirmed
	case possible:
		return imprecise
	}
	return unconfirmed
}
