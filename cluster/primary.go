package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/adaptive"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/joining"
	"github.com/lsnode/lsnode/cluster/internal/reconfig"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

var (
	errLeadershipLost = errors.New("this node lost Raft leadership")
	errSwitchedOver   = errors.New("switched over")
	errResigned       = errors.New("the databases resigned")
	errAbandoned      = errors.New("this node's databases are not writable, and another node can take over")
	errOvertaken      = errors.New("a node outside the cluster has reached a later epoch")
)

// termError wraps an error from [Data].RunPrimary. Such an error means that some databases may still be
// writable.
type termError struct{ error }

// Unwrap returns the underlying error.
func (e *termError) Unwrap() error { return e.error }

// primary is this node's state during a term as primary. It wraps Data.RunPrimary. Request handlers reach
// it through currentTerm.
type primary struct {
	c        *Cluster
	data     Data
	epoch    uint64
	raftTerm uint64
	keeper   *leasing.Keeper
	timing   *adaptive.Term
	// The stopped field estimates when writes stopped on the previous primary. It is zero if unknown.
	stopped  time.Time
	chosen   bool // the previous primary chose this node in a switchover
	switches chan *switchRequest

	voters       *reconfig.Voters
	finish       context.CancelCauseFunc // ends this node's term as primary
	stopRenewing context.CancelFunc      // stops renewing the lease
	// The archive field lets the primary of a two-host cluster keep working while its follower is down. The
	// archive voter, a record in object storage, then completes the quorum. It records lease renewals and
	// stores new commits.
	archive *reconfig.ArchiveSession
}

// switchRequest asks the primary to hand over to another node.
type switchRequest struct {
	ctx    context.Context // the requester's context
	target string          // node ID
	cause  state.Cause     // for the history
	began  time.Time       // when the primary started to block writes for this switchover
	// done receives the switchover's error, or nil once the target has all commits and Raft leadership was
	// transferred. It is buffered.
	done chan error
}

// run serves as primary until the term ends, for example because the lease is lost or the node stops. It
// returns three values:
//   - the switchover that ended the term, or nil;
//   - the reason why the term ended;
//   - an error if some databases may still be writable.
func (t *primary) run(ctx context.Context, start map[string]state.Position) (_ *switchRequest, cause, _ error) {
	ctx, finish := context.WithCancelCause(ctx)
	t.voters.Within(ctx)
	t.finish = finish
	// On cancellation, RunPrimary leaves the databases writable if this node is the only voter. A voter added
	// afterwards could become a second writer. So give RunPrimary a separate context. On a sole voter, the
	// goroutine below cancels that context only after any addition of a voter has finished.
	dataCtx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	var switched *switchRequest
	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		if delay, stalled := t.keeper.Stall(); stalled && !errors.Is(context.Cause(ctx), errSwitchedOver) {
			t.c.adaptive.Deposed(delay)
		}
		if t.c.SoleVoter() {
			// A sole voter leaves its databases writable when it steps down, so a voter added afterwards could
			// become a second writer. Wait for any addition in progress. If it succeeds, RunPrimary sees two
			// voters and makes the databases read-only. No further addition can start, because ctx is done.
			defer t.voters.Settle()()
		}
		end(context.Cause(ctx))
	})
	wg.Go(func() {
		if err := t.keeper.AwaitLost(ctx); errors.Is(err, leasing.ErrLeaseLost) {
			finish(err)
		}
	})
	wg.Go(func() { t.voters.Run(ctx) })
	wg.Go(func() { t.timing.Run(ctx) })
	wg.Go(func() { t.tendEphemeral(ctx) })
	wg.Go(func() { t.c.joining.TellDropped(ctx) })
	wg.Go(func() {
		if switched = t.switchLoop(ctx); switched != nil {
			finish(errSwitchedOver)
		}
	})

	t.voters.FinishRemovals(ctx)
	t.c.setTerm(t)
	t.archive.Begin()
	err := t.data.RunPrimary(dataCtx, PrimaryTerm{Epoch: t.epoch, Timeline: t.c.State().Timeline(), Start: start,
		Lease: t.keeper.Lease(), Voters: t.voters.Counting, Silent: t.keeper.Silent, Stopped: t.stopped, Chosen: t.chosen,
		Abandon: t.abandon, Successor: t.willingVoter})
	t.c.setTerm(nil)
	t.c.Heard(t.c.Self())
	finish(errResigned)
	wg.Wait()
	t.keeper.Resign()
	if err != nil {
		err = &termError{fmt.Errorf("end term %d: %w", t.epoch, err)}
	}
	return switched, context.Cause(ctx), err
}

// abandon implements [PrimaryTerm].Abandon. It looks for another voting host that is willing to take over. If
// it finds one, it ends this node's term as primary, gives up the lease and returns true.
func (t *primary) abandon(ctx context.Context) bool {
	if t.willingVoter(ctx) == "" {
		return false
	}
	t.finish(errAbandoned)
	t.stopRenewing()
	t.keeper.Resign()
	return true
}

// willingVoter implements [PrimaryTerm].Successor.
func (t *primary) willingVoter(ctx context.Context) string {
	for _, v := range t.c.VotingHosts() {
		if v != t.c.Self() && t.keeper.Fresh(v) && t.c.succession.Willing(ctx, v) {
			return v
		}
	}
	return ""
}

// switchLoop serves switchover requests until one succeeds, and returns that one. It returns nil when ctx
// is done.
func (t *primary) switchLoop(ctx context.Context) *switchRequest {
	for {
		select {
		case s := <-t.switches:
			err := t.handover(ctx, s)
			if err == nil {
				return s
			}
			s.done <- err
		case <-ctx.Done():
			return nil
		}
	}
}

func (t *primary) handover(ctx context.Context, s *switchRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if deadline, ok := s.ctx.Deadline(); ok { // BeforeHandover must leave time for the rest
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, deadline)
		defer stop()
	}
	if before := t.c.config.BeforeHandover; before != nil {
		if err := before(ctx); err != nil {
			return fmt.Errorf("switch over to %s: %w", t.c.NameOf(s.target), err)
		}
	}
	s.began = time.Now()
	if err := t.data.Handover(ctx, s.target); err != nil {
		return fmt.Errorf("switch over to %s: %w", t.c.NameOf(s.target), err)
	}
	t.c.logger.Info("databases handed over", "epoch", t.epoch, "to", t.c.NameOf(s.target), "took", time.Since(s.began))
	return nil
}

// GoBeyond implements [joining.Primary]. It makes this primary step down, and ensures that the next primary's
// epoch exceeds the given one. Call it when a joining node or the archive has recorded a higher epoch than this
// primary's.
//
// It never returns nil. Success leaves the cluster without a primary, so the result is then ErrNoPrimary.
func (t *primary) GoBeyond(ctx context.Context, epoch uint64) error {
	if _, err := t.c.Apply(ctx, state.Command{RaiseEpoch: &state.RaiseEpoch{Floor: epoch}}); err != nil {
		return err
	}
	t.c.logger.Info("ending this term because another node reached a later epoch on its own", "epoch", t.epoch,
		"reached", epoch)
	t.finish(errOvertaken)
	return member.ErrNoPrimary
}

// GoBeyond makes this primary step down, and ensures that the next primary's epoch exceeds the given one. On
// other nodes it has no effect. It never returns nil. Success leaves the cluster without a primary, so the
// result is then ErrNoPrimary.
//
// The archiver calls GoBeyond if the archive records a higher epoch than this primary's. A mistaken "lsnode
// recover" on another node can leave such an epoch behind.
func (c *Cluster) GoBeyond(ctx context.Context, epoch uint64) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.GoBeyond(ctx, epoch)
}

// Epoch implements [joining.Primary].
func (t *primary) Epoch() uint64 { return t.epoch }

// Voters implements [joining.Primary].
func (t *primary) Voters() *reconfig.Voters { return t.voters }

// The primaries type implements [joining.Primaries]. It tells the membership code whether this node is primary,
// and when this node last heard from a primary.
type primaries struct{ c *Cluster }

// Current returns this node's term as primary, or ErrNoPrimary. It implements [joining.Primaries].
func (t primaries) Current() (joining.Primary, error) {
	own, err := t.c.currentTerm()
	if err != nil {
		return nil, err
	}
	return own, nil
}

// The Heard method returns the time of this node's last contact with the primary. If this node is itself
// primary with a valid lease, the result is the current time. The method implements [joining.Primaries].
func (t primaries) Heard(s *state.State) time.Time {
	if own, err := t.c.currentTerm(); err == nil && own.keeper.Until() > clock.Now() {
		return time.Now()
	}
	return t.c.contacts.Last(s.Primary.Node)
}
