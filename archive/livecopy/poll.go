package livecopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// destination is one store that holds the archive, together with the state of polling it.
type destination struct {
	Destination
	trail *restore.Trail // reads the archive; nil until Open succeeds. A running poll has exclusive use of it.

	polling time.Time // start of the running poll; zero if none is running
	answer  answer    // result of the last poll, or a timeout error while an overdue poll is still running
	// A poll of this archive store can finish in the background, while [Follower.Run] sleeps. This field is
	// true if such a poll has a new result that Run has not processed yet. Run processes the result before it
	// polls this store again.
	unused bool
	// The suspect field is true if the last poll of this archive store failed or timed out. Such a store is not
	// waited for once another has answered.
	suspect bool

	// readErr is the error from the last attempt to update the replica from this store. It is cleared when an
	// update succeeds, or when the store has nothing that the replica needs.
	readErr  error
	retryAt  time.Time     // after a failed update, the next update from this destination waits until this time
	stallMax time.Duration // how long a download may make no progress; see [Follower.download]
	logged   bool          // a problem with this destination has been logged, and its recovery has not been logged yet
}

// poller polls all archive destinations concurrently, so that an unresponsive one cannot block the others. Each
// destination has at most one poll running. A slow poll keeps running while the other destinations are polled
// again. The methods of poller are not safe for concurrent use.
type poller struct {
	all      []*destination
	timeout  time.Duration // how long a poll may take before its destination is reported as unresponsive
	finished chan finishedPoll
}

type finishedPoll struct {
	from   *destination
	answer answer
}

func newPoller(places []Destination, timeout time.Duration) *poller {
	// The channel has one slot per store, so a polling goroutine can deliver its result and exit even if nobody
	// is receiving.
	p := &poller{timeout: timeout, finished: make(chan finishedPoll, len(places))}
	for _, place := range places {
		p.all = append(p.all, &destination{Destination: place, stallMax: timeout})
	}
	return p
}

// The poll method asks one archive store for the newest state of the database.
//
// If the store holds a Litestream backup, the method also checks that it is the backup from which the replica
// was built.
func (d *destination) poll(ctx context.Context, replica restore.Head) (a answer) {
	fingerprints := replica.Fingerprints
	a.began = time.Now()
	if d.trail == nil {
		var source *restore.Source
		if source, a.err = d.Open(ctx); a.err != nil {
			return a
		}
		d.trail = restore.NewTrail(source)
	}
	var complete time.Time
	if a.head, complete, a.err = d.trail.Poll(ctx); a.err == nil && complete.Before(a.began) {
		a.unconfirmed = a.began.Sub(complete)
	}
	if a.err == nil && len(a.head.Fingerprints) > 0 {
		if a.continues = len(fingerprints) > 0 && a.head.Fingerprints[0] == fingerprints[0]; !a.continues {
			a.continues, a.err = d.trail.Continues(ctx, fingerprints)
		}
	}
	if errors.Is(a.err, restore.ErrNoDatabase) {
		a.err = fmt.Errorf("%w; check the URL and, for a directory, that its disk is mounted", a.err)
	}
	if a.err == nil {
		a.err = checkIncarnation(a.head, replica.Position)
	}
	return a
}

// start polls the archive stores in the background. It skips a store whose previous poll is still running, or
// whose result has not been processed yet.
func (p *poller) start(ctx context.Context, replica restore.Head) {
	for _, d := range p.all {
		if d.polling.IsZero() && !d.unused {
			d.polling = time.Now()
			go func() { p.finished <- finishedPoll{d, d.poll(ctx, replica)} }()
		}
		d.unused = false
	}
}

func (p *poller) accept(f finishedPoll) {
	d := f.from
	d.suspect = f.answer.err != nil || time.Since(d.polling) > p.timeout
	d.polling, d.answer = time.Time{}, f.answer
}

// running returns the destinations that have a poll running.
func (p *poller) running() []*destination {
	return slices.DeleteFunc(slices.Clone(p.all), func(d *destination) bool { return d.polling.IsZero() })
}

// answered reports whether any destination has finished its latest poll successfully.
func (p *poller) answered() bool {
	return slices.ContainsFunc(p.all, func(d *destination) bool { return d.polling.IsZero() && d.answer.ok() })
}

// markOverdue sets a timeout error as the answer of each destination whose running poll has exceeded the
// timeout. The poll itself keeps running.
func (p *poller) markOverdue() {
	for _, d := range p.running() {
		if waited := time.Since(d.polling); waited >= p.timeout {
			d.suspect = true
			d.answer = answer{began: d.polling, err: fmt.Errorf("poll %s: %w (waiting for %s); it may hold newer commits",
				d.URL, restore.ErrNoResponse, waited.Round(time.Second))}
		}
	}
}

// await waits up to p.timeout for the running polls, which fetch each archive destination's newest state.
//
// A destination is suspect if its previous poll failed or timed out. Once any destination has answered, await
// stops waiting for suspect ones.
func (p *poller) await(ctx context.Context) {
	defer p.markOverdue()
	timeout := time.After(p.timeout)
	for {
		running := p.running()
		if len(running) == 0 || p.answered() && !slices.ContainsFunc(running, func(d *destination) bool { return !d.suspect }) {
			return
		}
		select {
		case f := <-p.finished:
			p.accept(f)
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaitAll waits for the running polls of archive destinations. It waits without a time limit until one poll
// succeeds, and then gives the others at most the grace period. It calls onWait once for each destination that
// is slow to respond.
func (p *poller) awaitAll(ctx context.Context, grace time.Duration, onWait func(url string)) {
	defer p.markOverdue()
	var late <-chan time.Time
	for notice := time.After(restore.NoticeAfter); len(p.running()) > 0; {
		select {
		case f := <-p.finished:
			if p.accept(f); late == nil && p.answered() {
				late = time.After(grace)
			}
		case <-notice:
			for _, d := range p.running() {
				onWait(d.URL)
			}
		case <-late:
			return
		case <-ctx.Done():
			return
		}
	}
}

// The sleep method waits for the given delay between rounds of polling the archive stores. A poll from an
// earlier round may finish meanwhile. It ends the wait early if it finds a new position, or if it shows that a
// failing store has recovered.
func (p *poller) sleep(ctx context.Context, delay time.Duration) {
	for wake := time.After(delay); ; {
		select {
		case f := <-p.finished:
			before := f.from.answer
			if p.accept(f); f.answer.ok() && (!before.ok() || before.head.Position != f.answer.head.Position) {
				f.from.unused = true
				return
			}
		case <-wake:
			return
		case <-ctx.Done():
			return
		}
	}
}

// answers returns the latest poll result of each archive destination.
func (p *poller) answers() (all []answer) {
	for _, d := range p.all {
		all = append(all, d.answer)
	}
	return all
}
