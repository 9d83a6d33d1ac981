package archivevoter

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// Config identifies the voter and specifies how this host reaches it.
type Config struct {
	Store Store
	ID    string // ID of the voter
	Key   []byte // encrypts the voter's state in the store
	Self  string // ID of this host
	// Number is the highest sequence number that this host saw in the voter's state in earlier runs. A lower
	// number in the store indicates a rollback.
	Number uint64
	Now    func() time.Duration // returns the time on the clock that lease deadlines use
	Timing Timing               // zero fields get their defaults
	// Fenced returns the highest epoch whose primary is known to have stopped writing. The voter ignores leases
	// from that epoch and earlier ones.
	Fenced func() uint64
}

// Voter acts on this host for the archive voter, a Raft voter that has no process of its own. The voter's state
// is one object in the archive. Voter is safe for concurrent use, and serializes its operations on that object.
type Voter struct {
	cfg Config
	sem chan struct{} // semaphore that guards reg
	reg register      // guarded by sem

	primary atomic.Pointer[Claimant] // set while this host's writes to the archive also renew its lease as primary

	mu          sync.Mutex
	number      uint64        // highest sequence number seen in the voter's state; guarded by mu
	record      *Record       // the voter's state as last read or written, or nil; guarded by mu
	writtenTerm uint64        // Raft term in which this host last wrote the voter's state as leader; guarded by mu
	writtenAt   time.Duration // when this host, as Raft leader, sent its last successful write to the store; guarded by mu
	// agreedAt is when this host last confirmed that the newest write of the voter's state was its own. Guarded
	// by mu.
	agreedAt time.Duration
	// pendingSince is the time since which operations on the store have been pending or failing. A successful
	// operation resets it to 0. Guarded by mu.
	pendingSince time.Duration
	lastErr      error // error of the last operation on the store, or nil; guarded by mu
}

// Claimant describes a primary that holds its lease through the archive voter. It supplies the epoch and the
// unarchived commits that [Voter.Write] stores along with the Raft log. Each such write renews the primary's
// lease.
type Claimant struct {
	Epoch uint64
	// Held returns the unarchived commits for the archive voter to store, given those that it already stores. A
	// nil result leaves them unchanged. Held must not block. It must return nil while this host is still only a
	// candidate for primary.
	Held func(old Held) Held
	// Renewed is called each time the primary's lease is renewed in the archive. Its argument is the time until
	// which the primary may rely on the lease: the expiry minus a safety margin.
	Renewed func(until time.Duration)
}

// New returns a Voter. It does not contact the store.
func New(cfg Config) *Voter {
	cfg.Timing = cfg.Timing.withDefaults()
	v := &Voter{cfg: cfg, sem: make(chan struct{}, 1), number: cfg.Number}
	v.reg = register{store: cfg.Store, id: cfg.ID, key: cfg.Key, now: cfg.Now, timing: cfg.Timing,
		seen: Record{Number: cfg.Number}}
	return v
}

// ID returns the voter's ID.
func (v *Voter) ID() string { return v.cfg.ID }

// Timing returns the voter's timing, with defaults applied.
func (v *Voter) Timing() Timing { return v.cfg.Timing }

// acquire waits for exclusive use of v.reg, which reads, caches and writes the voter's stored state. The
// returned function publishes the cached state in the fields that v.mu guards, and ends the exclusive use.
func (v *Voter) acquire(ctx context.Context) (release func(), err error) {
	select {
	case v.sem <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for archive voter record: %w", ctx.Err())
	}
	v.mu.Lock()
	if v.pendingSince == 0 {
		v.pendingSince = v.cfg.Now()
	}
	v.mu.Unlock()
	return func() {
		v.mu.Lock()
		v.number, v.record = max(v.number, v.reg.seen.Number), v.reg.record
		if v.record != nil && v.record.Write == v.reg.lastWriteID {
			v.agreedAt = v.reg.confirmedAt
		}
		v.mu.Unlock()
		<-v.sem
	}, nil
}

// recordResult saves the outcome of an operation on the store, for [Voter.Status] to report.
func (v *Voter) recordResult(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lastErr = err
	if err == nil {
		v.pendingSince = 0
	}
}

// update runs one read-modify-write cycle on the archive voter's stored state, while holding v.sem. It first
// discards the cached state if that is at least maxAge old.
//
// A maxAge of 0 accepts a cache of any age. That is safe, because a write based on stale state fails its
// compare-and-swap. A request that was denied for an outdated term or log, or for a vote already cast, would
// still be denied. However, the other host's lease or election is temporary. If the cache shows either, it
// expires after recheckInterval.
func (v *Voter) update(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, claimActive bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.claimActive(v.reg.record) || v.rivalElecting()) && maxAge == 0 {
		// The cache shows that another host holds the lease or is being elected, which may no longer be true.
		maxAge = recheckInterval
	}
	if maxAge != 0 && v.cfg.Now()-v.reg.confirmedAt >= maxAge {
		v.reg.cacheValid = false
	}
	old, sent, verdict, err := v.reg.update(ctx, func(r *Record) (*Record, Verdict) { return decide(r, v.claimActive(r)) })
	v.recordResult(err)
	return old, sent, verdict, err
}

// claimActive reports whether, according to r, a host other than this one may still hold the primary's lease.
// The caller must hold v.sem.
func (v *Voter) claimActive(r *Record) bool {
	return r.Lease.Stands(v.cfg.Self, v.cfg.Fenced(), v.cfg.Now()-v.reg.claimSeenAt, v.cfg.Timing)
}

// rivalElecting reports whether this host should back off because the archive voter recently voted for another
// host. The caller must hold v.sem.
func (v *Voter) rivalElecting() bool { return v.reg.rival.AtWork(v.cfg.Now(), v.cfg.Timing) }

// recheckInterval is how long a host relies on its cached copy of the archive voter's state while it waits for
// the archive's vote. It can delay a failover by the same amount. The host may see the old primary's last lease
// renewal that much later, and only then starts to wait for the lease to expire.
const recheckInterval = time.Second

// alwaysReread is the maxAge value that makes [Voter.update] read from the store instead of its cache.
const alwaysReread = -1

// Look reports whether another host holds the primary's lease in the archive, or was just elected and is about
// to acquire it. It may use cached state that is up to a second old.
func (v *Voter) Look(ctx context.Context) (claimActive bool, err error) {
	_, _, verdict, err := v.update(ctx, recheckInterval, func(_ *Record, claimActive bool) (*Record, Verdict) {
		switch {
		case claimActive:
			return nil, Claimed
		case v.rivalElecting():
			return nil, Electing
		}
		return nil, Agreed
	})
	return !verdict.Yes(), err
}

// Vote requests the archive voter's vote for a candidate. It returns the verdict and the voter's Raft term
// before the request.
func (v *Voter) Vote(ctx context.Context, c Candidate) (_ Verdict, term uint64, err error) {
	maxAge := time.Duration(0)
	if c.Pre {
		maxAge = recheckInterval
	}
	old, _, verdict, err := v.update(ctx, maxAge, func(r *Record, claimActive bool) (*Record, Verdict) {
		return v.reg.rival.Vote(r, c, claimActive, v.cfg.Now(), v.cfg.Timing)
	})
	if err != nil {
		return 0, 0, fmt.Errorf("request the archive's vote: %w", err)
	}
	return verdict, old.Raft.Term, nil
}

// voteRetryInterval is how often AwaitVote repeats a denied vote request. Most retries use cached state and do
// not contact the store.
const voteRetryInterval = 50 * time.Millisecond

// AwaitVote requests the archive's vote like [Voter.Vote], but retries while the vote is denied because another
// host holds the lease or is being elected. It gives up when keepWaiting returns false or ctx is done.
func (v *Voter) AwaitVote(ctx context.Context, c Candidate,
	keepWaiting func() bool) (verdict Verdict, term uint64, err error) {
	for {
		verdict, term, err = v.Vote(ctx, c)
		if err != nil || verdict != Claimed && verdict != Electing || !keepWaiting() || !sleep(ctx, voteRetryInterval) {
			return verdict, term, err
		}
	}
}

// Create writes the initial state of a new archive voter to the store. The primary calls it before it adds the
// voter to the Raft configuration.
func (v *Voter) Create(ctx context.Context, log Raft) error {
	release, err := v.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	if v.reg.record == nil {
		_, err = v.reg.write(ctx, &Record{Raft: log})
	}
	if err != nil { // The write may have succeeded despite the error, so check whether the object exists.
		err = v.reg.read(ctx)
	}
	v.recordResult(err)
	if err != nil {
		return fmt.Errorf("create archive voter record: %w", err)
	}
	return nil
}

// Sign helps to verify that two hosts use the same store and not copies. It rewrites a new archive voter's
// state under a fresh write ID, and returns that ID. The second host then looks for the ID with [Voter.Signed].
func (v *Voter) Sign(ctx context.Context) (writeID string, err error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return "", err
	}
	defer release()
	v.reg.cacheValid = false
	_, _, _, err = v.reg.update(ctx, func(r *Record) (*Record, Verdict) {
		next := *r
		return &next, Write
	})
	v.recordResult(err)
	if err != nil {
		return "", fmt.Errorf("sign archive voter record: %w", err)
	}
	return v.reg.record.Write, nil
}

// Signed verifies that this host uses the same store as the host that called [Voter.Sign] and got writeID. It
// reads the archive voter's state, and returns [ErrCopy] if the last write has a different ID.
func (v *Voter) Signed(ctx context.Context, writeID string) error {
	release, err := v.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	err = v.reg.read(ctx)
	v.recordResult(err)
	if err == nil && v.reg.record.Write != writeID {
		err = ErrCopy
	}
	return err
}

// Claim makes each later [Voter.Write] also acquire or renew the lease for the primary that r describes. If r
// is nil, later writes no longer renew the lease, but a lease already in the archive is not released.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log is a function that returns the leader's current Raft log and snapshot, for the archive voter to store.
// Its argument is the Raft state that the voter has now.
type Log func(old Raft) (Raft, error)

// Write replicates this host's Raft log to the archive voter and returns the voter's resulting state. This host
// must be the Raft leader in the given term. A higher term in the result means that the write was rejected. If
// [Voter.Claim] has registered a primary, the write also renews its lease and stores its unarchived commits.
//
// The write is skipped if this host has already written in this term and the upToDate callback accepts the
// cached state. Concurrent callers can thus share one write.
func (v *Voter) Write(ctx context.Context, term uint64, log Log, upToDate func(*Record) bool) (*Record, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	if _, ok := v.Written(term); ok && v.reg.cacheValid && upToDate(v.reg.record) {
		v.recordResult(nil)
		return v.reg.record, nil
	}
	primary := v.primary.Load()
	var logErr error
	_, sent, verdict, err := v.reg.update(ctx, func(r *Record) (*Record, Verdict) {
		// Check the term first. On a deposed leader the log callback fails, and the caller would get that error
		// instead of the higher term.
		if r.Raft.Term > term {
			return nil, Higher
		}
		var next Raft
		if next, logErr = log(r.Raft); logErr != nil {
			return nil, Agreed
		}
		next.Term = term
		claim, held := primary.claimAndTails(v.cfg.Self, r.Held)
		return r.Lead(next, claim, held)
	})
	err = cmp.Or(err, logErr)
	v.recordResult(err)
	if err != nil {
		return nil, fmt.Errorf("write archive voter record: %w", err)
	}
	if verdict != Write {
		return v.reg.record, nil
	}
	v.mu.Lock()
	v.writtenTerm, v.writtenAt = term, sent
	v.mu.Unlock()
	if primary != nil {
		primary.Renewed(sent + v.cfg.Timing.Lease - v.cfg.Timing.Margin)
	}
	return v.reg.record, nil
}

// claimAndTails returns the primary's lease and unarchived commits, for the archive voter to store. It returns
// zero values if r is nil.
func (r *Claimant) claimAndTails(self string, old Held) (Claim, Held) {
	if r == nil {
		return Claim{}, nil
	}
	return Claim{Epoch: r.Epoch, Node: self}, r.Held(old)
}

// Held returns the unarchived commits that the archive voter stores, according to this host's cache. This host
// must be the Raft leader in the given term. Held returns false unless the cache is from that term. An older
// cache may refer to objects that another leader has since deleted.
func (v *Voter) Held(term uint64) (Held, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.record == nil || v.record.Raft.Term != term {
		return nil, false
	}
	return v.record.Held, true
}

// Agreed returns how long ago this host last confirmed that it was the latest writer of the archive voter's
// state. Any write counts, including a vote. The ok result is false if there has been no such confirmation, or
// if the voter's last known Raft term differs from the given term.
func (v *Voter) Agreed(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.agreedAt, v.agreedAt != 0 && v.record != nil && v.record.Raft.Term == term
}

// AwaitPace blocks until the store's rate limit allows another write, or ctx is done. The caller can then batch
// all pending changes into that write.
func (v *Voter) AwaitPace(ctx context.Context) { v.reg.throttle.Await(ctx, v.cfg.Now) }

// Written returns how long ago this host, as Raft leader, sent its last successful write to the archive voter.
// The ok result is false unless that write was in the given term.
func (v *Voter) Written(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.writtenAt, v.writtenTerm == term && term != 0
}

// Claims reports whether [Voter.Write] currently also renews this host's lease as primary; see [Voter.Claim].
func (v *Voter) Claims() bool { return v.primary.Load() != nil }

// Promise asks the archive voter to reject the leaders of earlier Raft terms from now on, and returns the
// unarchived commits that the voter stores. The verdict shows whether the voter agreed. The caller is a
// candidate for primary. It must be the Raft leader in the given term, and its databases must already reject
// writes.
func (v *Voter) Promise(ctx context.Context, term, epoch uint64) (Held, Verdict, error) {
	old, _, verdict, err := v.update(ctx, 0, func(r *Record, claimActive bool) (*Record, Verdict) {
		return r.Ask(term, epoch, claimActive)
	})
	if err != nil {
		return nil, 0, fmt.Errorf("request database positions from the archive: %w", err)
	}
	return old.Held, verdict, nil
}

// Release removes this host's lease as primary from the archive, unless the lease is from a later epoch than
// the given one. Another host can then get the archive's vote. Call it only when the databases are fenced, or
// when this primary no longer counts the archive toward its quorum.
func (v *Voter) Release(ctx context.Context, epoch uint64) error {
	_, _, _, err := v.update(ctx, 0, func(r *Record, _ bool) (*Record, Verdict) { return r.Release(v.cfg.Self, epoch) })
	if err != nil {
		return fmt.Errorf("release the lease in the archive: %w", err)
	}
	return nil
}

// Lift is the first step in catching up this host from the archive voter's Raft log. It makes the voter vote
// for itself in a new term, so that the voter can act as leader. It returns the voter's Raft state and the new
// term.
//
// This host's log ends at lastIndex and lastTerm. Lift fails if that log is up to date, or if another host
// holds the lease or is being elected.
func (v *Voter) Lift(ctx context.Context, term, lastIndex, lastTerm uint64) (Raft, uint64, error) {
	old, _, verdict, err := v.update(ctx, alwaysReread, func(r *Record, claimActive bool) (*Record, Verdict) {
		if !claimActive && v.rivalElecting() {
			return nil, Electing
		}
		return r.Lift(v.cfg.ID, term, lastIndex, lastTerm, claimActive)
	})
	switch {
	case err != nil:
		return Raft{}, 0, fmt.Errorf("make the archive the temporary Raft leader: %w", err)
	case verdict != Write:
		return Raft{}, 0, fmt.Errorf("make the archive the temporary Raft leader: %v", verdict)
	}
	return old.Raft, max(term, old.Raft.Term) + 1, nil
}

// Read fetches the archive voter's state from the store and returns the voter's last position for each
// database. Success shows that the state exists and that this host can decrypt it.
func (v *Voter) Read(ctx context.Context) (positions map[string]state.Position, err error) {
	old, _, _, err := v.update(ctx, alwaysReread, func(*Record, bool) (*Record, Verdict) { return nil, Agreed })
	if err != nil {
		return nil, err
	}
	return old.Held.Positions(), nil
}

// Status describes the voter's health, based on this host's recent requests.
type Status struct {
	Number uint64        // highest sequence number seen in the voter's stored state
	Waits  time.Duration // how long requests have been pending or failing, or 0
	Err    error         // error of the last operation on the store, or nil if it succeeded
}

// Status returns the current status.
func (v *Voter) Status() Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := Status{Number: v.number, Err: v.lastErr}
	if v.pendingSince != 0 {
		s.Waits = max(v.cfg.Now()-v.pendingSince, 1)
	}
	return s
}
