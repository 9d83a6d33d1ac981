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

// steady is how long another host must have renewed the lease without a gap before the
// archive's part in it is given up.
const steady = 3 * time.Second

// ArchiveSessionConfig says for which primary's term the archive votes.
type ArchiveSessionConfig struct {
	Epoch  uint64
	Term   uint64 // of Raft
	Keeper *promise.Keeper
	Voters *Voters
	Copies Copies
}

// ArchiveSession is a primary's use of the archive's vote in one term. It is safe for concurrent
// use.
type ArchiveSession struct {
	vote   *ArchiveVoter
	member *member.Member
	logger *slog.Logger
	epoch  uint64
	term   uint64 // of Raft
	keeper *promise.Keeper
	voters *Voters
	copies Copies

	began atomic.Bool  // the databases have everything that a majority had
	wants atomic.Int32 // who needs it although another host answers
	owes  atomic.Bool  // its record may have this term's claim
	tried time.Time    // when it could not be made a voter; of Adjust's goroutine
	asked time.Time    // when the other host was asked for it; of Adjust's goroutine
}

// NewSession returns the use of the vote in a term that begins, before [Voters.Within].
func (a *ArchiveVoter) NewSession(config ArchiveSessionConfig) *ArchiveSession {
	t := &ArchiveSession{vote: a, member: a.member, logger: a.logger, epoch: config.Epoch, term: config.Term,
		keeper: config.Keeper, voters: config.Voters, copies: config.Copies}
	config.Voters.archive = t
	return t
}

// Begin says that the databases have everything that a majority had.
func (t *ArchiveSession) Begin() { t.began.Store(true) }

// Holds tells whether the archive's record may have this term's claim.
func (t *ArchiveSession) Holds() bool { return t.owes.Load() }

// holding is a term's use of the archive voter: of the one goroutine that keeps it.
type holding struct {
	t      *ArchiveSession
	v      *archivevoter.Voter // nil: none votes
	claims bool                // the lease rests on it
	needed time.Duration       // when it was needed last; 0: it was not
}

// Keep has the archive hold the lease with this node while no other host does, and
// gives that up when one does again. Between hosts nothing changes.
func (t *ArchiveSession) Keep(ctx context.Context) {
	h := &holding{t: t}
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

// step does what is due when another host has answered last so long ago, and returns how
// long nothing else is.
func (h *holding) step(ctx context.Context, quiet time.Duration) time.Duration {
	silent := h.t.member.Silence()
	needed := quiet >= silent || h.t.wants.Load() > 0
	if needed {
		h.needed = clock.Now()
	}
	calm := clock.Now()-h.needed > steady
	switch {
	case !h.claims && !needed:
		if calm && h.t.owes.Load() {
			h.release(ctx)
		}
		return max(silent-quiet, silent/8)
	case !h.claims:
		h.claims = true
		h.t.owes.Store(true)
		h.v.Claim(&archivevoter.Claimant{Epoch: h.t.epoch, Held: h.t.heldNow, Renewed: h.t.keeper.ArchivePromised(h.v.ID())})
		h.t.logger.Info("the archive holds the lease with this node: it is needed", "epoch", h.t.epoch, "silent", quiet)
		if !h.t.began.Load() { // the promotion is about to be written, and takes the claim along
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

// renew writes the claim, unless somebody else who writes does.
func (h *holding) renew(ctx context.Context) {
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

// release gives up what the record says, once the lease rests on other hosts alone.
func (h *holding) release(ctx context.Context) {
	if h.t.vote.release(ctx, h.v, h.t.epoch) {
		h.t.owes.Store(false)
		return
	}
	h.needed = clock.Now() // tried again after a while
}

// Release gives the claim up that the term may have left, whose databases are closed.
func (t *ArchiveSession) Release(ctx context.Context) {
	if v := t.vote.voting(); v != nil && t.owes.Load() {
		t.vote.release(context.WithoutCancel(ctx), v, t.epoch)
	}
}

// Await has the archive hold the lease before it has to: where it and this node are
// all voters that are left.
func (t *ArchiveSession) Await(ctx context.Context, remaining []string) error {
	id := t.member.ArchiveVoter()
	if id == "" || slices.ContainsFunc(remaining, func(v string) bool { return v != t.member.Self() && v != id }) {
		return nil
	}
	t.wants.Add(1)
	time.AfterFunc(ExpectAtMost, func() { t.wants.Add(-1) }) // by then the voters have changed, or not
	if err := t.keeper.AwaitFresh(ctx, id); err != nil {
		return fmt.Errorf("wait for the archive to hold the lease: %w", err)
	}
	return nil
}

// heldNow is what the record is to hold: what it does, until the databases are open for writing.
func (t *ArchiveSession) heldNow(old archivevoter.Held) archivevoter.Held {
	if !t.began.Load() {
		return nil
	}
	return t.vote.config.Archive.Held(old)
}

// othersCaughtUp tells whether all other hosts that vote have what was acknowledged.
func (t *ArchiveSession) othersCaughtUp() bool {
	behind := func(id string) bool { return id != t.member.Self() && !t.copies.CaughtUp(id) }
	return !slices.ContainsFunc(t.member.VotingHosts(), behind)
}

// AwaitNeeded returns once this primary needs the archive voter for its syncs: no
// other host answers, or urgent ends, since one that answers does not take what is shipped; and its
// store takes a write. [ArchiveVoter.Held] has what the record holds in this term then.
func (t *ArchiveSession) AwaitNeeded(ctx, urgent context.Context) error {
	for wanted := false; ; {
		switch v := t.vote.voting(); {
		case v == nil:
			return fmt.Errorf("%w: the archive does not vote, or can't be asked", member.ErrUnreachable)
		case v.Claims():
			if _, known := v.Held(t.term); known {
				v.AwaitPace(ctx)
				return ctx.Err()
			}
		}
		if urgent.Err() != nil && !wanted {
			wanted = true
			t.wants.Add(1)
			defer t.wants.Add(-1)
		}
		select {
		case <-time.After(t.member.Silence() / 8):
		case <-ctx.Done():
			return fmt.Errorf("wait until the archive's vote is needed: %w", ctx.Err())
		}
	}
}

// Hold has the archive voter hold what this primary's [Archive.Held]
// returns, unless it holds enough, and returns what that is once it is written with the
// lease: from then on nobody can be primary without it.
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
