package reconfig

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
)

// releaseDelay is how long the primary waits, after it last needed the archive voter, before it removes its
// lease from that voter's record.
const releaseDelay = 3 * time.Second

// ArchiveSessionConfig identifies the primary's term for an [ArchiveSession].
type ArchiveSessionConfig struct {
	Epoch  uint64
	Term   uint64 // the Raft term
	Keeper *promise.Keeper
	Voters *Voters
	Copies Copies
}

// ArchiveSession is a primary's use of the archive voter in one term. It is safe for concurrent use.
type ArchiveSession struct {
	vote   *ArchiveVoter
	member *member.Member
	logger *slog.Logger
	epoch  uint64
	term   uint64 // the Raft term
	keeper *promise.Keeper
	voters *Voters
	copies Copies

	// began is set by Begin, once this node is primary. This node then has every acknowledged commit, so it may
	// overwrite the commits in the archive voter's record with its own.
	began          atomic.Bool
	demand         atomic.Int32 // number of callers that need the archive voter even if another host responds
	mayHoldClaim   atomic.Bool  // the archive voter's record may name this primary as the lease holder
	lastAddFailure time.Time    // when adding the archive voter last failed; used only by Adjust
	// when the other host was last asked whether it lost the voter's record; used only by Adjust
	lastHostCheck time.Time
}

// NewSession returns the session for a new term. Call it before [Voters.Within].
func (a *ArchiveVoter) NewSession(config ArchiveSessionConfig) *ArchiveSession {
	t := &ArchiveSession{vote: a, member: a.member, logger: a.logger, epoch: config.Epoch, term: config.Term,
		keeper: config.Keeper, voters: config.Voters, copies: config.Copies}
	config.Voters.archive = t
	return t
}

// Begin records that this node is primary and has every acknowledged commit. From then on, writes to the
// voter's record also store this node's unarchived commits.
func (t *ArchiveSession) Begin() { t.began.Store(true) }

// Holds reports whether the archive voter's record may name this primary as the lease holder.
func (t *ArchiveSession) Holds() bool { return t.mayHoldClaim.Load() }

// claimState is the state of the [ArchiveSession.Keep] loop. Only that goroutine uses it.
type claimState struct {
	t          *ArchiveSession
	v          *archivevoter.Voter // nil if the archive does not vote or this node cannot use its record
	claims     bool                // this primary is renewing its lease through the archive voter
	lastNeeded time.Duration       // when the voter was last needed; 0 if never
}

// Keep renews the primary's lease in the archive voter's record while no other host grants renewals, or while
// a caller needs that voter. It removes the lease from the record once the other host is back and caught up.
// It does not affect renewals between hosts. It returns when ctx is done.
func (t *ArchiveSession) Keep(ctx context.Context) {
	h := &claimState{t: t}
	silent := t.member.Silence()
	for {
		wait := time.Second
		if t.member.State().ArchiveVoter().Wanted {
			wait = silent / 2
		}
		if v := t.vote.voting(); v != h.v {
			h.v, h.claims = v, false
		}
		if h.v != nil {
			wait = h.step(ctx, clock.Now()-t.keeper.HeardOther())
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			if h.v != nil {
				h.v.Claim(nil)
			}
			return
		}
	}
}

// step claims, renews or releases the lease in the archive as needed, and returns the time until the next
// step. The quiet argument is the time since another host last granted a renewal.
func (h *claimState) step(ctx context.Context, quiet time.Duration) time.Duration {
	silent := h.t.member.Silence()
	needed := quiet >= silent || h.t.demand.Load() > 0
	if needed {
		h.lastNeeded = clock.Now()
	}
	calm := clock.Now()-h.lastNeeded > releaseDelay
	switch {
	case !h.claims && !needed:
		if calm && h.t.mayHoldClaim.Load() {
			h.release(ctx)
		}
		return max(silent-quiet, silent/8)
	case !h.claims:
		h.claims = true
		h.t.mayHoldClaim.Store(true)
		h.v.Claim(&archivevoter.Claimant{Epoch: h.t.epoch, Held: h.t.heldNow, Renewed: h.t.keeper.ArchivePromised(h.v.ID())})
		h.t.logger.Info("the archive's vote is needed; holding the lease with the archive", "epoch", h.t.epoch, "silent", quiet)
		// This node is not primary yet, so skip the write. Raft is about to replicate the promotion to the
		// archive voter's record, and that write stores the lease too.
		if !h.t.began.Load() {
			return silent / 8
		}
	case calm && h.t.othersCaughtUp():
		h.claims = false
		h.t.keeper.Strike(h.v.ID())
		h.v.Claim(nil)
		h.release(ctx)
		return silent / 2
	}
	if ago, ok := h.v.Written(h.t.term); ok && ago < h.v.Timing().Renewal && h.t.keeper.Fresh(h.v.ID()) {
		return min(silent/2, h.v.Timing().Renewal-ago)
	}
	h.renew(ctx)
	return silent / 8
}

// renew extends this primary's lease in the archive voter's record, unless a concurrent write has already
// done so.
func (h *claimState) renew(ctx context.Context) {
	begun := clock.Now()
	ctx, cancel := context.WithTimeout(ctx, h.v.Timing().Lease)
	defer cancel()
	_, err := h.v.Write(ctx, h.t.term, h.t.member.Raft.Disk(h.t.term), func(*archivevoter.Record) bool {
		ago, ok := h.v.Written(h.t.term)
		return ok && ago < clock.Now()-begun && h.t.keeper.Fresh(h.v.ID())
	})
	if err != nil && ctx.Err() == nil {
		h.t.logger.Info("renew the lease in the archive", "epoch", h.t.epoch, "error", err)
	}
}

// release removes this primary's lease from the archive voter's record. The caller must already have
// stopped counting that voter toward the lease.
func (h *claimState) release(ctx context.Context) {
	if h.t.vote.release(ctx, h.v, h.t.epoch) {
		h.t.mayHoldClaim.Store(false)
		return
	}
	h.lastNeeded = clock.Now() // retry after releaseDelay
}

// Release tries to remove this primary's lease from the archive voter's record at the end of its term. The
// databases must already reject writes.
func (t *ArchiveSession) Release(ctx context.Context) {
	if v := t.vote.voting(); v != nil && t.mayHoldClaim.Load() {
		t.vote.release(context.WithoutCancel(ctx), v, t.epoch)
	}
}

// Await prepares for a member removal that leaves only this node and the archive as voters. The lease will
// then depend on the archive voter, so Await starts renewing it there and waits for the first grant. The
// remaining argument lists the voters after the removal. If another host is among them, or the archive does
// not vote, Await returns immediately.
func (t *ArchiveSession) Await(ctx context.Context, remaining []string) error {
	id := t.member.ArchiveVoter()
	if id == "" || slices.ContainsFunc(remaining, func(v string) bool { return v != t.member.Self() && v != id }) {
		return nil
	}
	t.demand.Add(1)
	// Withdraw the demand for the archive voter after ExpectAtMost. By then the member removal should have
	// succeeded or failed.
	time.AfterFunc(ExpectAtMost, func() { t.demand.Add(-1) })
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow returns the commits that the archive voter's record should hold. Until Begin is called it returns
// nil, which leaves the commits in the record unchanged.
func (t *ArchiveSession) heldNow(old archivevoter.Held) archivevoter.Held {
	if !t.began.Load() {
		return nil
	}
	return t.vote.config.Archive.Held(old)
}

// othersCaughtUp reports whether all other voting hosts have every acknowledged commit.
func (t *ArchiveSession) othersCaughtUp() bool {
	behind := func(id string) bool { return id != t.member.Self() && !t.copies.CaughtUp(id) }
	return !slices.ContainsFunc(t.member.VotingHosts(), behind)
}

// AwaitNeeded blocks until this primary needs the archive voter to acknowledge commits, and the object store
// is ready for another write. Afterwards [ArchiveVoter.Held] returns the commits in the voter's record.
// AwaitNeeded fails if this node cannot use the archive voter.
//
// The voter is needed when no other host responds, or when the urgent context is done. The caller cancels
// urgent if another host responds but does not accept the commits sent to it.
func (t *ArchiveSession) AwaitNeeded(ctx, urgent context.Context) error {
	for wanted := false; ; {
		switch v := t.vote.voting(); {
		case v == nil:
			return fmt.Errorf("%w: the archive is not a voter or is unavailable", member.ErrUnreachable)
		case v.Claims():
			if _, known := v.Held(t.term); known {
				v.AwaitPace(ctx)
				return ctx.Err()
			}
		}
		if urgent.Err() != nil && !wanted {
			wanted = true
			t.demand.Add(1)
			defer t.demand.Add(-1)
		}
		select {
		case <-time.After(t.member.Silence() / 8):
		case <-ctx.Done():
			return fmt.Errorf("wait until the archive's vote is needed: %w", ctx.Err())
		}
	}
}

// Hold stores this primary's unarchived commits ([Archive.Held]) in the archive voter's record, and renews
// the lease in the same write. It returns the commits in the record, which every later primary will have.
//
// The write is skipped if the record already has this primary's lease and the enough callback returns true
// for the commits in the record.
func (t *ArchiveSession) Hold(ctx context.Context, enough func(archivevoter.Held) bool) (archivevoter.Held, error) {
	v := t.vote.voting()
	if v == nil {
		return nil, fmt.Errorf("%w: the archive does not vote", member.ErrUnreachable)
	}
	claimed := func(record *archivevoter.Record) bool {
		return record.Lease.Epoch == t.epoch && record.Lease.Node == t.member.Self() && enough(record.Held)
	}
	record, err := v.Write(ctx, t.term, t.member.Raft.Disk(t.term), claimed)
	switch {
	case err != nil:
		return nil, err
	case record.Lease.Epoch != t.epoch || record.Lease.Node != t.member.Self():
		return nil, fmt.Errorf("%w: the archive holds no lease of epoch %d", member.ErrStaleEpoch, t.epoch)
	}
	return record.Held, nil
}
