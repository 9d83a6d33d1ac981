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

// releaseDelay is the minimum time that the primary keeps renewing its lease through the archive after it last
// needed the archive's vote. It also delays the retry if removing the lease from the archive fails.
const releaseDelay = 3 * time.Second

// ArchiveSessionConfig identifies the primary's term for an [ArchiveSession].
type ArchiveSessionConfig struct {
	Epoch  uint64
	Term   uint64 // the Raft term
	Keeper *promise.Keeper
	Voters *Voters
	Copies Copies
}

// ArchiveSession manages the archive as the third voter of a two-host cluster, during one term of a primary. It
// adds and removes that voter. While the other host is unavailable, it renews the lease and stores commits in
// the archive to reach a quorum. It is safe for concurrent use, except that calls to Adjust must not overlap.
type ArchiveSession struct {
	vote   *ArchiveVoter
	member *member.Member
	logger *slog.Logger
	epoch  uint64
	term   uint64 // the Raft term
	keeper *promise.Keeper
	voters *Voters
	copies Copies

	// began is set by Begin, once this node is primary. As a voter, the archive stores the latest commits,
	// possibly those of an earlier primary. This node may overwrite them only once began is set, because it
	// then has every acknowledged commit.
	began atomic.Bool
	// demand counts the pending requests to use the archive's vote. While it is positive, the primary renews
	// its lease through the archive even if the other host responds.
	demand atomic.Int32
	// mayHoldClaim is set from just before this primary first writes its lease to the archive until the lease
	// is known to be removed from there.
	mayHoldClaim   atomic.Bool
	lastAddFailure time.Time // when making the archive a voter last failed; used only by Adjust
	// lastHostCheck is when the primary last asked the other host whether it can still use the archive as a
	// voter. Only Adjust uses it.
	lastHostCheck time.Time
}

// NewSession returns the session for a new term. Call it before [Voters.Within].
func (a *ArchiveVoter) NewSession(config ArchiveSessionConfig) *ArchiveSession {
	t := &ArchiveSession{vote: a, member: a.member, logger: a.logger, epoch: config.Epoch, term: config.Term,
		keeper: config.Keeper, voters: config.Voters, copies: config.Copies}
	config.Voters.archive = t
	return t
}

// Begin records that this node is primary and has every acknowledged commit. From then on, each write that
// renews the lease in the archive also stores this node's commits that are not archived yet.
func (t *ArchiveSession) Begin() { t.began.Store(true) }

// Holds reports whether this primary's lease might be stored in the archive, which is the third voter of a
// two-host cluster. It is true from just before the first such write until the lease is known to be removed.
func (t *ArchiveSession) Holds() bool { return t.mayHoldClaim.Load() }

// claimState is the state of the loop that renews the primary's lease through the archive
// ([ArchiveSession.Keep]). Only that loop's goroutine uses it.
type claimState struct {
	t *ArchiveSession
	// v gives access to the archive as a voter. It is nil if the archive does not vote, or if this node cannot
	// use the voter's state in the archive.
	v      *archivevoter.Voter
	claims bool // this primary is renewing its lease through the archive
	// lastNeeded is when the primary last needed the archive's vote, or zero if it never did. A failed attempt
	// to remove the lease from the archive also sets it, to delay the retry.
	lastNeeded time.Duration
}

// Keep renews the primary's lease through the archive, which is the third voter of a two-host cluster, until
// ctx is done. It does so only when necessary: when the second host stops granting renewals, or when a caller
// needs the archive's vote. After the second host is back and has caught up, Keep removes the lease from the
// archive. Renewals between the hosts continue independently.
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

// step runs one iteration of the loop that renews the primary's lease through the archive. As a voter, the
// archive grants the lease by storing it in an object. step writes, renews or removes that lease as needed, and
// returns the time until the next iteration. The quiet argument is the time since another host last granted a
// renewal.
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
		// This node is still a candidate, so it needs no separate write to store its lease in the archive. Raft
		// is about to write the log entry that makes this node primary to the archive, and that write stores
		// the lease too.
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

// renew extends this primary's lease by writing to the archive, which acts as a voter. Other writes, such as
// Raft replication to the archive, also extend the lease. If one of them does so while renew waits its turn,
// renew skips its own write.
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

// release removes this primary's lease from the archive, which may then vote for another node. The caller must
// already have stopped counting the archive's grant toward the lease's quorum.
func (h *claimState) release(ctx context.Context) {
	if h.t.vote.release(ctx, h.v, h.t.epoch) {
		h.t.mayHoldClaim.Store(false)
		return
	}
	// The lease may still be in the archive. Resetting lastNeeded postpones the next attempt to remove it by
	// releaseDelay.
	h.lastNeeded = clock.Now()
}

// Release tries to remove this primary's lease from the archive, which acts as a voter, so that a successor
// need not wait for the lease to expire. Call it when the primary's term has ended and its databases reject
// writes.
func (t *ArchiveSession) Release(ctx context.Context) {
	if v := t.vote.voting(); v != nil && t.mayHoldClaim.Load() {
		t.vote.release(context.WithoutCancel(ctx), v, t.epoch)
	}
}

// Await prepares for a member removal that leaves only this node and the archive as voters. The primary's lease
// will then depend on the archive's vote. Await therefore starts renewing the lease through the archive, and
// waits until the archive has granted it.
//
// The caller passes the IDs of the voters that will remain. If another host is among them, or the archive does
// not vote, Await returns immediately.
func (t *ArchiveSession) Await(ctx context.Context, remaining []string) error {
	id := t.member.ArchiveVoter()
	if id == "" || slices.ContainsFunc(remaining, func(v string) bool { return v != t.member.Self() && v != id }) {
		return nil
	}
	t.demand.Add(1)
	// Force lease renewals through the archive only for a limited time. By then the caller should have removed
	// the member from the cluster, or failed to.
	time.AfterFunc(ExpectAtMost, func() { t.demand.Add(-1) })
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow returns the commits that the archive should store in its role as a voter: those that regular
// archiving has not uploaded yet. Until Begin is called it returns nil, which leaves the stored commits
// unchanged.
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

// AwaitNeeded blocks until this primary needs the archive, the third voter of a two-host cluster, to
// acknowledge commits. It also waits until the object store's rate limit allows another write. Afterwards
// [ArchiveVoter.Held] returns the commits that the archive has acknowledged. AwaitNeeded fails if this node
// cannot use the archive as a voter.
//
// The archive is needed when the other host does not respond. The caller can also force its use by canceling
// the second context (urgent). It does so if the other host responds but does not accept commits.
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

// Hold makes the archive, the third voter of a two-host cluster, acknowledge this primary's latest commits. One
// write stores the commits that are not archived yet ([Archive.Held]) and renews the lease. Hold returns the
// stored commits, which every later primary will have.
//
// The callback reports whether the commits that are already stored are sufficient. If they are, and the archive
// already has this primary's lease, Hold can skip the write.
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
