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

// releaseDelay is how long a primary keeps the archive's vote after it last needed it. In a two-host cluster,
// the archive is a third voter that stands in for an unreachable follower. A failed attempt to give up that
// vote is retried after the same delay.
const releaseDelay = 3 * time.Second

// ArchiveSessionConfig holds the dependencies of an [ArchiveSession], and the epoch and Raft term of the
// primary that runs it.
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

	// began is set once this node is primary and has every acknowledged commit. Before that, the node must not
	// overwrite the commits that an earlier primary left in the archive.
	began atomic.Bool
	// demand counts the operations that currently need the archive to act as a third voter. Normally the
	// primary uses the archive's vote only when the follower is unreachable. A positive count forces its use.
	demand atomic.Int32
	// mayHoldClaim is set from just before this primary first writes its lease to the archive until the lease
	// is known to be removed from there.
	mayHoldClaim   atomic.Bool
	lastAddFailure time.Time // when making the archive a voter last failed; used only by Adjust
	// lastHostCheck is when the primary last checked that the follower can still use the archive's vote. It
	// limits the rate of those checks, and is used only by Adjust.
	lastHostCheck time.Time
}

// NewSession returns an [ArchiveSession], which manages the archive's vote while this node is primary. It also
// attaches the session to config.Voters, so call it before membership changes are enabled with [Voters.Within].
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

// claimState is the private state of the loop in [ArchiveSession.Keep]. When the follower of a two-host cluster
// is unreachable, that loop gets the archive's vote by writing the primary's lease to the object store.
type claimState struct {
	t *ArchiveSession
	// v is the client for the archive's voting state in the object store. It is nil if the archive is not a
	// voter, or if this node cannot use that state.
	v *archivevoter.Voter
	// claims is true while this primary regularly writes its lease to the archive, in order to count the
	// archive's vote.
	claims bool
	// lastNeeded is when the primary last needed the archive's vote, or zero if it never did. The primary gives
	// up the vote no sooner than releaseDelay after this time. A failed attempt resets the time, which delays
	// the retry.
	lastNeeded time.Duration
}

// Keep maintains the primary's lease when the follower of a two-host cluster is unreachable. It runs until ctx
// is done.
//
// The archive is the cluster's third voter, and the primary gets its vote by regularly writing the lease to the
// object store. Keep starts those writes when the follower stops granting renewals, or when another method
// requests them. Once the follower is back and has caught up, Keep removes the lease from the store.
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

// step decides whether the primary needs the archive's vote, and returns how long to wait before the next
// check. The vote is needed mainly when the follower has been silent for too long; the duration argument is the
// length of that silence. step writes the primary's lease to the archive to get the vote, and removes the lease
// to give the vote up.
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
		// This node is still a candidate. Raft is about to replicate its promotion to the archive, and that
		// write also renews the lease. No separate write is needed.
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

// renew extends this primary's lease by writing it to the archive, the third voter of a two-host cluster.
// Writes to the archive are queued, and Raft's writes also extend the lease. renew skips its own write if an
// earlier one in the queue has already done the job.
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
	// Giving up the archive's vote failed. Restart the releaseDelay countdown, so that the next attempt is not
	// immediate.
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
	// Release the demand for the archive's vote after a fixed time. It is needed only until the pending removal
	// of a member has succeeded or failed.
	time.AfterFunc(ExpectAtMost, func() { t.demand.Add(-1) })
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow returns the recent commits that are not archived yet, so that the archive can store them in its role
// as a voter. While this node is only a candidate, heldNow returns nil, which leaves the stored commits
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

// AwaitNeeded blocks until the primary must rely on the archive to acknowledge commits. In a two-host cluster,
// the archive is a third voter that stands in for an unreachable follower. If the follower is reachable but too
// slow, the caller can force the switch by canceling the second context.
//
// AwaitNeeded also waits until the object store's rate limit allows another write. Afterwards,
// [ArchiveVoter.Held] returns the commits that the archive has acknowledged. AwaitNeeded fails if the archive's
// vote is unavailable.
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

// Hold makes this primary's latest commits durable without the follower, by writing them to the archive, the
// third voter of a two-host cluster. The same write renews the lease. Hold returns the stored commits, which
// every later primary will have.
//
// The callback lets Hold avoid a redundant write. It reports whether the archive already has all the commits
// that the caller is waiting for.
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
