package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
)

var errPaused = errors.New("failover is paused, so there is no primary until this node returns or you run lsnode resume")

// giveUpRole tries to make another node primary, if this node is the primary. Otherwise it blocks the writers,
// replicates and archives the remaining commits, and makes the databases read-only. A cluster's only voter just
// ends its requests and archives its commits.
//
// It returns an error if the archive or an open transaction fails it. [Coordinator.checkDelivered] reports the rest.
func (s shutdown) giveUpRole(ctx context.Context) error {
	h := s.Coordinator
	if h.Cluster.Role() != cluster.RolePrimary {
		return h.missedUpload()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		h.deadline.awaitTransferEnd(ctx, h.SentToVoters, h.ExtendTimeout)
	}()
	r, err := h.Role.Serving(ctx)
	if err != nil {
		return h.missedUpload() // the term has ended
	}
	r.Phase.Lock()
	r.Phase.Depart()
	r.Phase.Unlock()
	d := &departure{h: h, term: r, began: time.Now()}
	stopWatching := background.Run(d.watchTail)
	cause := d.handOverToAny(ctx)
	stopWatching()
	if cause == cluster.ErrSoleVoter {
		err := s.archiveAsSoleVoter(ctx, r)
		if h.Transferred(r) && !h.Cluster.SoleVoter() { // a pending switchover has passed the upload to a successor
			return nil
		}
		return err
	}
	if h.Cluster.SoleVoter() { // The successor has lost its vote during the handover, so this node is elected again.
		electing, cancel := context.WithTimeout(ctx, handoverTimeout)
		defer cancel()
		return errors.Join(s.awaitSoleTerm(electing), s.giveUpRole(ctx))
	}
	if cause == nil || h.Transferred(r) {
		d.announce(nil)
		if cause == nil {
			h.OnHandedOver()
		}
		return nil
	}
	h.Logger.Warn("stopping without a handover", "error", cause)
	if err := d.fenceWithoutHandover(ctx); err != nil {
		return fmt.Errorf("hand over before stopping: %w; %w", cause, err)
	}
	return nil
}

// A departure is the shutdown of a primary.
type departure struct {
	h     *Coordinator
	term  *role.Session
	began time.Time
	// awaited is set while the voters must wait for this node's restart. watchTail owns it while it runs.
	awaited bool
}

// handOverToAny tries to hand the primary role to any other node. It retries, because the chosen node may lag or start
// to shut down too. While a transaction is open or a reachable quorum lacks commits, it continues until ctx is done.
func (d *departure) handOverToAny(ctx context.Context) error {
	c, retry := d.h.Cluster, backoff.Backoff{Max: 200 * time.Millisecond}
	for ; ; retry.Wait(ctx) {
		if c.SoleVoter() { // also if the second of two voters was demoted meanwhile
			return cluster.ErrSoleVoter
		}
		err := errPaused
		if d.term.Phase.Held() {
			err = ErrNoMajority
		} else if c.State().Paused == nil {
			d.limitBacklog(ctx)
			err = c.StepDown(ctx)
		}
		if err == nil || ctx.Err() != nil || d.term.Ctx.Err() != nil {
			return err
		}
		if _, open := errors.AsType[WritersError](err); open && d.h.deadline.transferLeft() > handoverReserve {
			continue
		}
		lagging, unreachable := errors.Is(err, cluster.ErrNotCaughtUp), errors.Is(err, cluster.ErrUnreachable)
		alone := unreachable && time.Since(d.began) >= c.Timing().Lease
		ineligible := !unreachable && errors.Is(err, cluster.ErrInvalid)
		if err == errPaused || !lagging && (alone || ineligible) || time.Since(d.began) > stepDownBudget {
			if _, tailErr := d.h.replicateTail(ctx, d.term); !errors.Is(tailErr, context.DeadlineExceeded) {
				return err
			}
			d.blockWriters(ctx)
		}
	}
}

// limitBacklog blocks the writers early if no other voter keeps up, because none could catch up otherwise.
func (d *departure) limitBacklog(ctx context.Context) {
	if time.Since(d.term.Began) > reportTime && !slices.ContainsFunc(d.h.Cluster.VotingHosts(), d.h.Followers.CaughtUp) {
		d.blockWriters(ctx)
	}
}

func (d *departure) blockWriters(ctx context.Context) {
	ctx, cancel := d.term.Within(ctx)
	defer cancel()
	d.term.Phase.Lock()
	defer d.term.Phase.Unlock()
	if err := d.h.blockWritersLocked(ctx, d.term, d.term.Phase.Block); err != nil { // each later step tries again
		d.h.Logger.Warn("cannot block all writers before stopping", "error", err)
	}
}

// watchTail keeps the voters informed of whether they must wait for this node's restart, until ctx is done. It does
// not wait for the deadline, because a service manager may kill the node sooner.
func (d *departure) watchTail(ctx context.Context) {
	for backoff.Sleep(ctx, tailTimeout) {
		if behind, _ := d.h.replicateTail(ctx, d.term); ctx.Err() == nil && d.term.Valid() {
			d.announce(behind)
		}
	}
}

func (d *departure) announce(behind []string) {
	if len(behind) > 0 || d.awaited {
		d.h.Cluster.AnnounceReturn(context.Background(), uint64(d.term.Epoch), len(behind) > 0)
	}
	d.awaited = len(behind) > 0
}

// replicateTail waits up to tailTimeout for a quorum to have every logged commit. It returns the databases
// for which that did not happen, and the last cause.
func (h *Coordinator) replicateTail(ctx context.Context, r *role.Session) (behind []string, cause error) {
	ends := h.ownCommits(r)
	syncing, stop := context.WithTimeout(ctx, min(h.FenceTimeout(), handoverTimeout))
	defer stop()
	syncErr := h.TXLog.Sync(syncing)
	if syncErr == nil {
		r.Barrier.MarkDurable(h.Cluster.Self(), ends)
	}
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	for name, pos := range ends {
		if _, err := r.Barrier.Wait(ctx, r.Ctx, name, pos); err != nil {
			behind, cause = append(behind, name), cmp.Or(syncErr, err)
		}
	}
	slices.Sort(behind)
	return behind, cause
}

// ownCommits returns the end of the log of each database that this primary has written to. It omits a database that
// still has the content that the previous primary handed over, because that node may have exited before it acknowledged
// the empty epoch record.
func (h *Coordinator) ownCommits(r *role.Session) map[string]walstream.Position {
	s, ends := h.Cluster.State(), map[string]walstream.Position{}
	line := s.Timeline()
	for _, name := range s.Databases {
		pos := h.TXLog.Last(name)
		start, ok := line.Start(name, uint64(pos.Epoch))
		if unchanged := ok && r.AfterSwitchover && start.TXID == pos.TXID && start.Checksum == pos.Checksum; !unchanged &&
			pos.Epoch == r.Epoch {
			ends[name] = pos
		}
	}
	return ends
}

// fenceWithoutHandover makes all databases read-only on a primary that stops without a successor. If a quorum has the
// last commits, it archives them first.
func (d *departure) fenceWithoutHandover(ctx context.Context) error {
	h, r := d.h, d.term
	ctx, cancel := r.Within(ctx)
	defer cancel()
	h.awaitOpened(ctx)
	h.outwaitTransactions(ctx, r)
	r.Phase.Lock()
	defer r.Phase.Unlock()
	if r.Phase.HandingOver() || r.Ctx.Err() != nil || !r.Valid() { // the end of the term fences the databases
		return nil
	}
	locking, cancelLocking := context.WithTimeout(r.Ctx, max(h.deadline.transferLeft(), time.Second))
	defer cancelLocking()
	err := h.blockWritersLocked(locking, r, r.Phase.Hold)
	if !r.Phase.Held() { // the term has ended since the check above
		return nil
	}
	behind, _ := h.replicateTail(r.Ctx, r)
	d.announce(behind)
	if err != nil {
		return fmt.Errorf("cannot confirm that other nodes have the last commits: %w", err)
	}
	archive := func() {
		if len(behind) == 0 && err == nil {
			err = h.Archives().FlushOnShutdown(r, min(h.deadline.transferLeft(), stepDownBudget-time.Since(d.began)))
		}
	}
	archive()
	more, lateErr := h.drainLatecomers(locking, r, r.Phase.Close)
	if lateErr != nil && !errors.As(lateErr, new(WritersError)) { // the end of the term drains or reports those writers
		return lateErr
	}
	if more {
		behind, _ = h.replicateTail(r.Ctx, r)
		d.announce(behind)
		archive()
	}
	closing, stop := context.WithTimeout(context.Background(), h.CloseTimeout())
	defer stop()
	if err := r.Phase.Fence(closing, len(behind) == 0); err != nil { // the end of the term tries again
		h.Logger.Warn("cannot fence the databases before stopping", "error", err)
	}
	return err
}
