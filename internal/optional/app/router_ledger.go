package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// methodLedger is the RPC with which a follower that runs a proxy reads the primary's [ledger.Ledger].
const methodLedger = "node.ledger"

type ledgerRequest struct {
	After ledger.Mark `json:"after"`
	// Follow asks for a stream of updates instead of a single one.
	Follow bool `json:"follow,omitempty"`
}

const (
	// ledgerInterval is the minimum time between two updates of a stream.
	ledgerInterval = 10 * time.Millisecond
	// ledgerStreamTime is how long one stream lasts.
	ledgerStreamTime = 30 * time.Second
	// ledgerFetchTimeout limits the request for a single update.
	ledgerFetchTimeout = time.Second
)

var errStalled = errors.New("a replica on this node is far behind")

// handleLedger serves methodLedger. Until the primary has opened its databases, the ledger shows them as down.
func (r *router) handleLedger(ctx context.Context, _ string, body []byte) (any, error) {
	var q ledgerRequest
	if err := rpc.Decode(body, &q); err != nil {
		return nil, err
	}
	term := r.opened()
	switch {
	case term == nil:
		return nil, api.ErrNotPrimary
	case !q.Follow:
		return term.Ledger.Since(q.After), nil
	}
	return rpc.Parts(func(yield func(any, error) bool) {
		for {
			changed := term.Ledger.Changed()
			u := term.Ledger.Since(q.After)
			if !yield(u, nil) || !backoff.Sleep(ctx, ledgerInterval) {
				return
			}
			q.After = ledger.Mark{Epoch: u.Epoch, Number: u.Number}
			select {
			case <-changed:
			case <-term.Ctx.Done():
				return
			case <-ctx.Done():
				return
			}
		}
	}), nil
}

// followLedger passes the primary's updates to the tracker until ctx is done.
func (r *router) followLedger(ctx context.Context) error {
	var delay backoff.Backoff
	for ctx.Err() == nil {
		changed, primary := r.Cluster.Changed(), r.Roles.Primary()
		var retry <-chan time.Time
		switch {
		case r.few() || primary == r.Cluster.Self():
		case primary == "":
			retry = coalesce.After(time.Second)
		case r.streamLedger(ctx, primary):
			delay.Reset()
			retry = time.After(ledgerInterval)
		default:
			retry = time.After(delay.Next())
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-retry:
		}
	}
	return nil
}

// streamLedger receives one stream of updates, and reports whether any arrived. It gives up when the primary changes,
// because the connection to a dead host can hang.
func (r *router) streamLedger(ctx context.Context, primary string) bool {
	ctx, cancel := context.WithTimeout(ctx, ledgerStreamTime)
	defer cancel()
	go func() {
		defer cancel()
		_ = r.Cluster.Await(ctx, func(s *state.State) bool { return s.Primary.Node != primary }) // fails when ctx is done
	}()
	var received atomic.Bool
	err := r.Cluster.Subscribe(ctx, primary, methodLedger, ledgerRequest{r.tracker.Seen(), true}, func(body []byte) {
		var u ledger.Update
		if json.Unmarshal(body, &u) == nil {
			r.tracker.Apply(u, time.Now())
			received.Store(true)
		}
	})
	if err != nil && ctx.Err() == nil {
		r.Shared.Logger.Debug("cannot follow the cluster's position", "primary", primary, "error", err)
	}
	return received.Load()
}

// fetchLedger updates the tracker, and returns a mark that covers every transaction that any node had before the
// call. Concurrent callers share a request.
func (r *router) fetchLedger(ctx context.Context) (ledger.Mark, error) {
	return r.fetches.Do(ctx, func() (ledger.Mark, error) {
		primary := r.Roles.Primary()
		if primary == "" || primary == r.Cluster.Self() {
			return ledger.Mark{}, api.ErrNoPrimary
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ledgerFetchTimeout)
		defer cancel()
		var u ledger.Update
		if err := r.Cluster.Call(ctx, primary, methodLedger, ledgerRequest{After: r.tracker.Seen()}, &u); err != nil {
			return ledger.Mark{}, fmt.Errorf("read the cluster's position: %w", err)
		}
		r.tracker.Apply(u, time.Now())
		return ledger.Mark{Epoch: u.Epoch, Number: u.Number}, nil
	})
}

// reachMark waits until the local replicas have everything that a mark covers.
func (r *router) reachMark(ctx context.Context, mark ledger.Mark) error {
	type result struct {
		current ledger.Mark
		err     error
	}
	if r.opened() != nil {
		return nil
	}
	var fetched chan result
	for {
		changed := r.tracker.Changed()
		switch verdict := r.tracker.Check(mark, time.Now()); {
		case verdict == ledger.Reached:
			return nil
		case verdict == ledger.Stalled:
			return errStalled
		case verdict == ledger.Unresolved && fetched == nil: // fetch in the background, because the stream may be faster
			fetched = make(chan result, 1)
			go func() {
				current, err := r.fetchLedger(ctx)
				fetched <- result{current, err}
			}()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case got := <-fetched:
			switch {
			case got.err != nil:
				return got.err
			case !got.current.Covers(mark):
				return fmt.Errorf("%w: the cluster has never been at that position", proxy.ErrLost)
			case mark.Ahead:
				mark = got.current
			}
		}
	}
}
