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

// releaseDelay is how long a primary keeps its lease recorded in the archive after it last needed the archive
// for a quorum. It is also the delay before retrying a failed attempt to erase that lease.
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

// An ArchiveSession lets the primary of a two-host cluster keep working without its follower, for one term. It
// uses an object in the archive to simulate a third voter, which it adds and removes as needed.
//
// It is safe for concurrent use, except that calls to Adjust must not overlap.
type ArchiveSession struct {
	vote   *ArchiveVoter
	member *member.Member
	logger *slog.Logger
	epoch  uint64
	term   uint64 // the Raft term
	keeper *promise.Keeper
	voters *Voters
	copies Copies

	// began is set once this node is primary and has every acknowledged commit.
	//
	// Each primary replaces the recent commits stored in the archive's voter object with its own. Doing so
	// before began is set could lose data.
	began atomic.Bool
	// The demand counter, while positive, makes the primary use the archive for its quorum even if the follower
	// is reachable. It is raised when the follower is too slow or is about to be removed.
	demand atomic.Int32
	// mayHoldClaim is true while this primary's lease may be stored in the archive, where it stops the other
	// host from taking over. The flag is set before the lease is written there. claimState.release clears it
	// after erasing the lease.
	mayHoldClaim   atomic.Bool
	lastAddFailure time.Time // when making the archive a voter last failed; used only by Adjust
	// lastHostCheck is when Adjust last asked the follower about its access to the archive. Adjust uses it to
	// rate-limit those requests.
	lastHostCheck time.Time
}

// NewSession creates the [ArchiveSession] for one term of this node as primary.
//
// It stores the session in config.Voters, which needs it for membership changes. Call NewSession before
// [Voters.Within] enables those changes.
func (a *ArchiveVoter) NewSession(config ArchiveSessionConfig) *ArchiveSession {
	t := &ArchiveSession{vote: a, member: a.member, logger: a.logger, epoch: config.Epoch, term: config.Term,
		keeper: config.Keeper, voters: config.Voters, copies: config.Copies}
	config.Voters.archive = t
	return t
}

// Begin records that this node is now primary and has every acknowledged commit. Only from then on may the
// session replace the previous primary's commits in the archive's voter object.
func (t *ArchiveSession) Begin() { t.began.Store(true) }

// Holds reports whether this primary's lease may be stored in the archive. In a two-host cluster, the primary
// stores its lease there to stop an unreachable follower from taking over.
func (t *ArchiveSession) Holds() bool { return t.mayHoldClaim.Load() }

// claimState holds the variables of the loop in [ArchiveSession.Keep], which keeps the primary's lease alive
// while the follower is unreachable.
type claimState struct {
	t *ArchiveSession
	// v reads and writes the archive object that simulates the cluster's third voter. It is nil if the cluster
	// has no such voter, or if this node has no access to the object.
	v *archivevoter.Voter
	// The claims flag is true while this primary renews its lease by writing to the archive. Each write counts
	// as a renewal from a third voter, because it stops the other host from taking over.
	claims bool
	// lastNeeded is when the primary last needed the archive for a quorum, or zero if it never did. The primary
	// waits at least releaseDelay from then before it erases its lease from the archive.
	//
	// If erasing fails, lastNeeded is set to the current time to delay the retry.
	lastNeeded time.Duration
}

// The Keep method lets the primary of a two-host cluster hold its lease while the follower is unreachable. It
// runs until ctx is done.
//
// During such an outage, it regularly records the lease in the archive, which stops the follower from taking
// over. It erases the lease once the follower has caught up.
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

// step runs one iteration of the loop in [ArchiveSession.Keep], and returns how long to sleep before the next.
// The duration argument is how long the follower has been silent.
//
// During a long silence, step records the primary's lease in the archive to stop the follower from taking over.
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
		// During promotion, skip the separate write that renews the lease. Raft is about to write to the
		// archive anyway, and every such write includes a renewal.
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

// renew extends this primary's lease by recording it in the archive, which stops the other host from taking
// over. It skips the write if a concurrent one has already extended the lease.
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

// release erases this primary's lease from the archive, which may then vote for the other host. The caller must
// already have stopped counting the archive toward the lease's quorum.
func (h *claimState) release(ctx context.Context) {
	if h.t.vote.release(ctx, h.v, h.t.epoch) {
		h.t.mayHoldClaim.Store(false)
		return
	}
	// The lease could not be erased from the archive. Wait another releaseDelay before retrying.
	h.lastNeeded = clock.Now()
}

// Release tries to remove this primary's lease from the archive voter's record, so that a successor need not
// wait for the lease to expire. Call it when the primary's term has ended and its databases reject writes.
func (t *ArchiveSession) Release(ctx context.Context) {
	if v := t.vote.voting(); v != nil && t.mayHoldClaim.Load() {
		t.vote.release(context.WithoutCancel(ctx), v, t.epoch)
	}
}

// Await prepares a two-host cluster for the removal of its follower. The primary will then need the archive as
// a tie-breaking voter, so Await waits until the lease is recorded there.
//
// The caller passes the voters that will remain. Await does nothing if they include another host, or if the
// cluster has no such tie-breaker.
func (t *ArchiveSession) Await(ctx context.Context, remaining []string) error {
	id := t.member.ArchiveVoter()
	if id == "" || slices.ContainsFunc(remaining, func(v string) bool { return v != t.member.Self() && v != id }) {
		return nil
	}
	t.demand.Add(1)
	// Force lease renewals through the archive only for a limited time, to cover the pending removal of the
	// follower.
	time.AfterFunc(ExpectAtMost, func() { t.demand.Add(-1) })
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow returns the recent commits that are not archived yet. The archive stores them separately, in its role
// as the third voter of a two-host cluster.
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

// AwaitNeeded blocks until the primary must make commits durable in the archive because its follower is
// unreachable. If the follower is merely slow, cancel the second context to use the archive anyway.
//
// On success, the object store's rate limit allows another write, and [ArchiveVoter.Held] knows which commits
// are already stored.
//
// AwaitNeeded fails if the archive is not available as a tie-breaking voter.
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

// The Hold method writes this primary's latest commits to the archive, so that they survive a failover without
// the follower's help. The write also renews the lease. The result is the set of commits now stored.
//
// Before writing, Hold may show the callback the commits that are already stored. The callback returns true to
// skip the write.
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
