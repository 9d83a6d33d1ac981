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
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// While its only follower is unreachable, a primary writes its lease to the archive to block a takeover. That
// entry is obsolete once the follower is back. A node that remains primary then waits at least releaseDelay
// before it erases the entry. It waits as long again before retrying a failed erase.
const releaseDelay = 3 * time.Second

// ArchiveSessionConfig holds the dependencies of an [ArchiveSession], and the epoch and Raft term of the
// primary that runs it.
type ArchiveSessionConfig struct {
	Epoch  uint64
	Term   uint64 // the Raft term
	Keeper *leasing.Keeper
	Voters *Voters
	Copies Replicas
}

// An ArchiveSession lets the primary of a two-host cluster keep working without its follower. It manages the
// archive voter, a tie-breaking third voter whose state is stored in the archive. A session lasts for one term
// as primary.
//
// It is safe for concurrent use, except that calls to Adjust must not overlap.
type ArchiveSession struct {
	vote   *ArchiveVoter
	member *member.Member
	logger *slog.Logger
	epoch  uint64
	term   uint64 // the Raft term
	keeper *leasing.Keeper
	voters *Voters
	copies Replicas

	// The began flag is set once this node is primary and has every acknowledged commit. Only then may it
	// replace the recent commits in the archive voter's record with its own. Doing so earlier could lose
	// commits that the previous primary stored there.
	began atomic.Bool
	// In a two-host cluster, the archive serves as a tie-breaking voter, normally only while the follower is
	// unreachable. The demand field counts requests to use that voter anyway. Such requests are made when the
	// follower is too slow or about to be removed.
	demand atomic.Int32
	// A claim is a lease that the primary of a two-host cluster writes to the archive, to block a takeover.
	// mayHoldClaim is true if the archive might contain this primary's claim. The flag is set before the claim
	// is written, and cleared when claimState.release has erased it.
	mayHoldClaim   atomic.Bool
	lastAddFailure time.Time // when making the archive a voter last failed; used only by Adjust
	// lastHostCheck is the time of Adjust's last check that the follower can still access the archive, as a
	// failover requires. It rate-limits those checks.
	lastHostCheck time.Time
}

// NewSession creates the [ArchiveSession] that manages the archive's tie-breaking vote during one term of this
// node as primary.
//
// Membership changes need the session, so NewSession also attaches it to config.Voters. Call NewSession before
// [Voters.Within], which enables those changes.
func (a *ArchiveVoter) NewSession(config ArchiveSessionConfig) *ArchiveSession {
	t := &ArchiveSession{vote: a, member: a.member, logger: a.logger, epoch: config.Epoch, term: config.Term,
		keeper: config.Keeper, voters: config.Voters, copies: config.Copies}
	config.Voters.archive = t
	return t
}

// The Begin method records that this node is now primary and has every acknowledged commit. From then on, the
// node may replace the recent commits in the archive voter's record with its own. Doing so earlier could lose
// commits that the previous primary stored there.
func (t *ArchiveSession) Begin() { t.began.Store(true) }

// The Holds method reports whether the archive might contain this primary's lease. If the hosts of a two-host
// cluster lose contact, the primary writes its lease to the archive. The follower checks there, and does not
// take over while that lease is valid.
func (t *ArchiveSession) Holds() bool { return t.mayHoldClaim.Load() }

// claimState holds the variables of the loop in [ArchiveSession.Keep]. While the follower of a two-host cluster
// is unreachable, that loop renews the primary's lease by writing to the archive.
type claimState struct {
	t *ArchiveSession
	// v is the client for the archive voter, which casts the third vote in a two-host cluster. It is nil if the
	// cluster has no such voter, or if this node cannot access the voter's record in the archive.
	v *archivevoter.Voter
	// The claims field is true while this primary renews its lease by writing it to the archive. The follower
	// of a two-host cluster checks there before taking over. Each write is therefore as good as a lease grant
	// from a third voter.
	claims bool
	// A primary that cannot rely on its follower renews its lease by writing to the archive. lastNeeded is the
	// last time that this was necessary, or zero. The step method waits at least releaseDelay from that time
	// before it erases the written lease.
	//
	// A failed erase sets lastNeeded to the current time, to delay the retry.
	lastNeeded time.Duration
}

// The Keep method maintains the primary's lease while the two hosts of a cluster cannot reach each other. It
// runs until ctx is done.
//
// During such an outage, the method regularly writes the lease to the archive. The follower reads the lease
// there and does not take over. Once the follower is back and has caught up, the method erases the lease from
// the archive.
func (t *ArchiveSession) Keep(ctx context.Context) {
	h := &claimState{t: t}
	silent := t.member.Silence()
	for {
		wait, after := time.Second, coalesce.After
		if t.member.State().ArchiveVoter().Wanted {
			wait, after = silent/2, time.After
		}
		if v := t.vote.voting(); v != h.v {
			h.v, h.claims = v, false
		}
		if h.v != nil {
			wait, after = h.step(ctx, clock.Now()-t.keeper.HeardOther()), time.After
		}
		select {
		case <-after(wait):
		case <-ctx.Done():
			if h.v != nil {
				h.v.Claim(nil)
			}
			return
		}
	}
}

// The step method runs one iteration of the loop in [ArchiveSession.Keep], and returns how long to sleep. The
// parameter "quiet" is the time since the follower last responded.
//
// If the follower has been silent for too long, the primary cannot count on it for lease renewals. The method
// then writes the lease to the archive, where the follower checks before taking over.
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
		// Skip the explicit lease renewal while this node is being promoted. The promotion adds Raft log
		// entries, which Raft also writes to the archive, its third voter. Each of those writes renews the
		// lease.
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

// The renew method extends this primary's lease by writing it to the archive. The follower of a two-host
// cluster checks there for a valid lease before taking over. The write is skipped if a concurrent one has
// already extended the lease.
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

// The primary of a two-host cluster can store its lease in the archive to block a takeover. The release method
// erases that entry, so the other host can be elected again. Before the call, use [leasing.Keeper.Strike] to
// stop counting the entry toward the lease's quorum.
func (h *claimState) release(ctx context.Context) {
	if h.t.vote.release(ctx, h.v, h.t.epoch) {
		h.t.mayHoldClaim.Store(false)
		return
	}
	// The lease could not be erased from the archive. Wait another releaseDelay before retrying.
	h.lastNeeded = clock.Now()
}

// The primary of a two-host cluster can store its lease in the archive to block a takeover. The Release method
// tries to erase that lease, so that a successor need not wait for it to expire. Call the method once the term
// has ended and the databases reject writes.
func (t *ArchiveSession) Release(ctx context.Context) {
	if v := t.vote.voting(); v != nil && t.mayHoldClaim.Load() {
		t.vote.release(context.WithoutCancel(ctx), v, t.epoch)
	}
}

// Call Await before removing or demoting the follower of a two-host cluster. It waits until the primary has
// renewed its lease through the archive, the tie-breaking voter. Once the follower has no vote, that is the only
// way to renew the lease.
//
// Await does nothing if the remaining voters include another host, or if the archive is not a voter.
func (t *ArchiveSession) Await(ctx context.Context, remaining []string) error {
	id := t.member.ArchiveVoter()
	if id == "" || slices.ContainsFunc(remaining, func(v string) bool { return v != t.member.Self() && v != id }) {
		return nil
	}
	t.demand.Add(1)
	// The increment above forces the primary to renew its lease through the archive, in preparation for the
	// follower's removal. That override is temporary, so undo it after ExpectAtMost.
	time.AfterFunc(ExpectAtMost, func() { t.demand.Add(-1) })
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow returns the recent commits that are not archived yet. A two-host cluster stores these commits in the
// record of its tie-breaking archive voter, so that they survive a failover.
//
// Until this node is primary, heldNow returns nil, which leaves the stored commits unchanged.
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

// AwaitNeeded blocks until the primary can and must make commits durable in the archive instead of on its
// follower. It waits for all of these conditions:
//   - The follower is unreachable, or the caller has canceled the "urgent" context because the follower is
//     slow.
//   - This node knows which commits the archive voter already stores; see [ArchiveVoter.Held].
//   - The object store's rate limit allows a write.
//
// It fails if the archive is not available as a tie-breaking voter.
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

// The Hold method writes this primary's latest commits to the archive voter's record, so that they survive a
// failover even if the follower lacks them. The record also contains the primary's lease, which the write
// renews. Hold returns the commits now stored.
//
// The "enough" callback may be asked whether the commits already stored are sufficient. If it returns true, the
// write is skipped.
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
