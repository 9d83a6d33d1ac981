// Package failover moves the primary role away from a host that alone cannot write to the archive.
//
//	commits wait, nothing is uploaded ─▶ another host passes a write test ─▶ this host still fails one ─▶ switchover
//
// The order of the tests matters. If an outage of the store ends between them, the primary passes too, and stays. The
// primary also passes if the store is merely slow, or if the fault lies with one database.
//
// The package decides when to move, and to which host. Package archiving performs the tests.
//
// # Steps
//
//  1. An upload has been due for the duration of --archive-failover, and no destination has accepted anything
//     meanwhile.
//  2. The other hosts look for the primary's last upload at their own destinations, and write a test object there.
//  3. If one succeeds, the primary tries to write a test object too.
//  4. If that still fails, the primary switches over to the best host that succeeded. "lsnode history" shows the cause
//     archive.
//
// A store that rejects the primary's key fails step 3 within seconds. An unreachable store adds about a minute, because
// the primary waits that long for its test. --archive-failover 1m then takes about two minutes.
//
// # When the primary stays
//
// The primary stays in these situations:
//
//   - The store fails for all hosts, or the archive belongs to another cluster.
//   - The store accepts the primary's test object. Uploads are then merely slow, or the fault lies with one database.
//   - Failover is paused, or "lsnode once" is running a migration.
//
// The primary skips a host in these situations, and logs why:
//
//   - The host lacks the primary's --proxy, --exec, --exec-primary or --on-promote.
//   - Its application is down, or its disk is full.
//   - It is a failed standby, and its last failure was less than ten minutes ago.
//   - It took part in an archive failover, or a switchover to it failed, in the last 5 minutes. That time doubles with
//     each such attempt within a day, up to 2 hours. "lsnode switchover --to HOST" does not wait.
//
// While the primary stays, it repeats the tests at intervals that grow from 5 seconds to 5 minutes.
package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	// pollInterval is how often the primary checks whether its uploads have stalled.
	pollInterval = 2 * time.Second
	// The pause between two rounds of tests doubles from firstPause to longestPause, because each costs requests.
	firstPause   = 5 * time.Second
	longestPause = 5 * time.Minute
	// preferenceWait is how long a host that has passed its test waits for the result of a preferred host.
	preferenceWait = 3 * time.Second
)

// Cluster is the part of [cluster.Cluster] that this package uses.
type Cluster interface {
	State() *state.State
	IsVoter(node string) bool
	SoleVoter() bool
	Successors(ctx context.Context) []state.Node
	FailOverArchive(ctx context.Context, node string) error
}

// Watcher fails the archive over whenever this node is a primary that cannot write to it.
type Watcher struct {
	Cluster Cluster
	Logger  *slog.Logger
	// Facts returns the current input of [autohandover.ArchiveFailover].
	Facts func() autohandover.Facts
	// Stalled reports whether this node is primary, commits have waited too long, and nothing was uploaded meanwhile.
	Stalled func() bool
	// TestHost returns nil if another host could take over, and has just written to the same archive.
	TestHost func(ctx context.Context, node string) error
	// AccessError tests this host. It returns an error only if another host may do better.
	AccessError func(context.Context) error

	failed []attempt // switchovers that did not complete, which the cluster's history lacks
}

// Run watches until ctx is done.
func (w *Watcher) Run(ctx context.Context) {
	pause := backoff.Backoff{Min: firstPause, Max: longestPause}
	var next time.Time
	for backoff.Until(ctx, coalesce.After(pollInterval)) {
		if epoch := w.Cluster.State().Primary.Epoch; !w.due(epoch) {
			pause.Reset()
			next = time.Time{}
		} else if !time.Now().Before(next) {
			if err := w.failOver(ctx, epoch); err != nil && ctx.Err() == nil {
				w.Logger.Warn("commits are waiting for the archive, but this node stays primary", "reason", err)
			}
			next = time.Now().Add(pause.Next())
		}
	}
}

// due reports whether stalled uploads may end this node's term of the given epoch.
func (w *Watcher) due(epoch uint64) bool {
	return autohandover.ArchiveFailover.Check(w.Facts(), epoch) == nil && w.Stalled()
}

// failOver runs one round of tests, and switches over if they call for it.
func (w *Watcher) failOver(ctx context.Context, epoch uint64) error {
	successor, err := w.findSuccessor(ctx, w.hosts(ctx))
	if err != nil {
		return err
	}
	cause := w.AccessError(ctx)
	if !w.due(epoch) || ctx.Err() != nil {
		return nil
	}
	if cause == nil {
		return errors.New("the store still accepts some writes from this node; check lsnode status, " +
			"and run lsnode switchover if the fault lies with this host")
	}
	w.Logger.Warn("switching over, because this node cannot write to the archive and another can",
		"to", successor.Name, "error", cause)
	if err := w.Cluster.FailOverArchive(ctx, successor.ID); err != nil {
		w.failed = append(recent(w.failed, time.Now()), attempt{successor.ID, time.Now()})
		return err
	}
	return nil
}

// hosts returns the members to which a switchover is possible, best first. The second of two hosts receives its vote
// during the switchover.
func (w *Watcher) hosts(ctx context.Context) []state.Node {
	return slices.DeleteFunc(w.Cluster.Successors(ctx), func(n state.Node) bool {
		return !w.Cluster.IsVoter(n.ID) && !w.Cluster.SoleVoter()
	})
}

// findSuccessor tests the hosts concurrently, and returns the first in the list that passes.
func (w *Watcher) findSuccessor(ctx context.Context, hosts []state.Node) (state.Node, error) {
	if len(hosts) == 0 {
		return state.Node{}, errors.New("no other host can become primary")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts := append(recorded(w.Cluster.State().Failovers), w.failed...)
	errs := make([]error, len(hosts))
	var tests sync.WaitGroup
	for i, host := range hosts {
		if wait := waitFor(host.ID, attempts, time.Now()); wait > 0 {
			errs[i] = fmt.Errorf("%s was tried recently, and is skipped for another %s", host.Name, wait.Round(time.Second))
			continue
		}
		tests.Go(func() {
			if err := w.TestHost(ctx, host.ID); err != nil {
				errs[i] = fmt.Errorf("%s: %w", host.Name, err)
			} else {
				time.AfterFunc(preferenceWait, cancel)
			}
		})
	}
	tests.Wait()
	if i := slices.Index(errs, nil); i >= 0 {
		return hosts[i], nil
	}
	return state.Node{}, errors.Join(errs...)
}
