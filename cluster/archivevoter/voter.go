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
	Store  Store
	ID     string               // ID of the voter
	Key    []byte               // encrypts the record
	Self   string               // ID of this host
	Number uint64               // highest record number that this host has seen before
	Now    func() time.Duration // returns the time on the clock that lease deadlines use
	Timing Timing               // zero fields get their defaults
	// Fenced returns the highest epoch whose primary is known to have stopped writing. Lease claims up to that
	// epoch are ignored.
	Fenced func() uint64
}

// Voter runs the archive voter's logic on this host. It is safe for concurrent use; operations on the
// record are serialized.
type Voter struct {
	cfg Config
	sem chan struct{} // semaphore that guards reg
	reg register      // guarded by sem

	primary atomic.Pointer[Claimant] // nil if this host does not claim the lease

	mu           sync.Mutex
	number       uint64        // highest record number seen; guarded by mu
	record       *Record       // last known record, or nil; guarded by mu
	writtenTerm  uint64        // term of this host's last write as leader; guarded by mu
	writtenAt    time.Duration // when this host sent its last confirmed write as leader; guarded by mu
	agreedAt     time.Duration // when the record was last confirmed to be this host's own write; guarded by mu
	pendingSince time.Duration // start of the first request since the last success, or 0; guarded by mu
	lastErr      error         // error of the last operation on the record, or nil; guarded by mu
}

// Claimant supplies the data that a primary adds to the Raft state when [Voter.Write] writes the record.
// Every such write renews the primary's lease claim.
type Claimant struct {
	Epoch uint64
	// Held returns the unarchived commits to store in the record, given those already there. A nil result
	// leaves them unchanged. Held must return nil until the new primary has opened its databases for writes,
	// and must not block.
	Held func(old Held) Held
	// Renewed is called after each write that renews the lease claim. Its argument is the time until which the
	// primary may rely on the claim: the claim's expiry minus Timing.Margin.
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

// acquire waits for exclusive use of v.reg. The returned function copies the register's state to the fields
// that mu guards, and releases the register.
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

// recordResult records the outcome of a request for Status.
func (v *Voter) recordResult(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lastErr = err
	if err == nil {
		v.pendingSince = 0
	}
}

// update locks the register and runs one read-modify-write cycle on the voter's record. It first discards a
// cached record that is at least maxAge old.
//
// A maxAge of 0 accepts a cached record of any age. That is safe: a write based on a stale record fails its
// compare-and-swap, and a denial because of a term, vote or log stays correct. The exception is a record that
// shows the other host's lease claim or election. Both are temporary, so such a record is read again after
// recheckInterval.
func (v *Voter) update(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, claimActive bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.claimActive(v.reg.record) || v.rivalElecting()) && maxAge == 0 {
		maxAge = recheckInterval // The other host's lease claim or election may have ended since the record was cached.
	}
	if maxAge != 0 && v.cfg.Now()-v.reg.confirmedAt >= maxAge {
		v.reg.cacheValid = false
	}
	old, sent, verdict, err := v.reg.update(ctx, func(r *Record) (*Record, Verdict) { return decide(r, v.claimActive(r)) })
	v.recordResult(err)
	return old, sent, verdict, err
}

// claimActive reports whether r contains a lease claim of the other host that may still be valid. The
// caller must hold v.sem.
func (v *Voter) claimActive(r *Record) bool {
	return r.Lease.Stands(v.cfg.Self, v.cfg.Fenced(), v.cfg.Now()-v.reg.claimSeenAt, v.cfg.Timing)
}

// rivalElecting reports whether the other host is being elected. The caller must hold v.sem.
func (v *Voter) rivalElecting() bool { return v.reg.rival.AtWork(v.cfg.Now(), v.cfg.Timing) }

// recheckInterval is how long a cached record may be used to deny repeated requests before it is read again.
// It can delay a failover by the same amount, because the wait for the other host's lease to expire starts
// only when this host sees the last renewal.
const recheckInterval = time.Second

// alwaysReread is a maxAge that bypasses the cache.
const alwaysReread = -1

// Look reports whether the other host holds the lease or is about to acquire it, based on a record that is
// at most a second old.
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

// voteRetryInterval is how often AwaitVote retries. Most retries are served from the cached record.
const voteRetryInterval = 50 * time.Millisecond

// AwaitVote is like [Voter.Vote], but retries temporary denials (Claimed and Electing) for as long as
// keepWaiting returns true.
func (v *Voter) AwaitVote(ctx context.Context, c Candidate,
	keepWaiting func() bool) (verdict Verdict, term uint64, err error) {
	for {
		verdict, term, err = v.Vote(ctx, c)
		if err != nil || verdict != Claimed && verdict != Electing || !keepWaiting() || !sleep(ctx, voteRetryInterval) {
			return verdict, term, err
		}
	}
}

// Create writes the initial record of a new voter. The primary calls it while both hosts are up.
func (v *Voter) Create(ctx context.Context, log Raft) error {
	release, err := v.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	if v.reg.record == nil {
		_, err = v.reg.write(ctx, &Record{Raft: log})
	}
	if err != nil { // The write may have succeeded despite the error, so check whether the record exists.
		err = v.reg.read(ctx)
	}
	v.recordResult(err)
	if err != nil {
		return fmt.Errorf("create archive voter record: %w", err)
	}
	return nil
}

// Sign rewrites a new voter's record unchanged and returns the ID of that write. The other host passes the
// ID to [Voter.Signed] to verify that it sees the same object and not a copy.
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

// Signed reads the record and returns [ErrCopy] unless it was last written with writeID, as returned by
// [Voter.Sign] on the other host.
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

// Claim makes each later [Voter.Write] also claim the lease for the primary that r describes. Passing nil
// stops these renewals but does not release a claim that was already written.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log is a function that returns the Raft leader's current state, to be stored in the voter's record. Its
// argument is the state that the record has now.
type Log func(old Raft) (Raft, error)

// Write stores this host's Raft log in the voter's record. This host must be the Raft leader in term. After
// [Voter.Claim], the write also renews the lease claim and stores the unarchived commits. Write returns the
// resulting record. A higher term in that record means that the write was rejected.
//
// The write is skipped if this host has already written in this term and the upToDate callback returns true
// for the cached record. Concurrent callers can thus share one write.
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
		if r.Raft.Term > term { // Check the term before calling log, which fails if this host is no longer the leader.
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

// claimAndTails returns the lease claim and the unarchived commits to add to a write of the record. A nil
// Claimant adds nothing.
func (r *Claimant) claimAndTails(self string, old Held) (Claim, Held) {
	if r == nil {
		return Claim{}, nil
	}
	return Claim{Epoch: r.Epoch, Node: self}, r.Held(old)
}

// Held returns the unarchived commits in the cached record. This host must be the Raft leader in term. Held
// returns false unless the cached record is from that term, because the other host may have replaced an
// older record and deleted the objects that it refers to.
func (v *Voter) Held(term uint64) (Held, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.record == nil || v.record.Raft.Term != term {
		return nil, false
	}
	return v.record.Held, true
}

// Agreed returns how long ago this host last confirmed that the newest write to the voter's record was its
// own. Any write counts, including a vote. The ok result is false if there has been no such confirmation, or
// if the cached record is not from the given term.
func (v *Voter) Agreed(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.agreedAt, v.agreedAt != 0 && v.record != nil && v.record.Raft.Term == term
}

// AwaitPace blocks until the store's rate limit allows another write, so that the caller can batch all
// pending changes into it.
func (v *Voter) AwaitPace(ctx context.Context) { v.reg.throttle.Await(ctx, v.cfg.Now) }

// Written returns the time since this host sent its last confirmed write as leader in term. ok is false if
// there was none.
func (v *Voter) Written(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.writtenAt, v.writtenTerm == term && term != 0
}

// Claims reports whether [Voter.Write] currently renews a lease claim for this host; see [Voter.Claim].
func (v *Voter) Claims() bool { return v.primary.Load() != nil }

// Promise asks the voter to reject earlier primaries from now on, and returns the unarchived commits that
// the voter stores. The verdict shows whether the voter agreed. The caller is a candidate for primary. It
// must be the Raft leader in term, and its databases must be closed to writers.
func (v *Voter) Promise(ctx context.Context, term, epoch uint64) (Held, Verdict, error) {
	old, _, verdict, err := v.update(ctx, 0, func(r *Record, claimActive bool) (*Record, Verdict) {
		return r.Ask(term, epoch, claimActive)
	})
	if err != nil {
		return nil, 0, fmt.Errorf("request database positions from the archive: %w", err)
	}
	return old.Held, verdict, nil
}

// Release clears this host's claim if it belongs to epoch or an earlier one. Call it only when the
// databases are fenced or the lease no longer depends on the archive.
func (v *Voter) Release(ctx context.Context, epoch uint64) error {
	_, _, _, err := v.update(ctx, 0, func(r *Record, _ bool) (*Record, Verdict) { return r.Release(v.cfg.Self, epoch) })
	if err != nil {
		return fmt.Errorf("release the lease in the archive: %w", err)
	}
	return nil
}

// Lift makes the archive voter start an election, so that it can act as Raft leader and send this host the
// log entries that it lacks. This host's log ends at lastIndex and lastTerm. Lift returns the voter's Raft
// state and the new term. It fails if this host's log is up to date, or if the other host holds the lease or
// is being elected.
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

// Read fetches the record and returns the last position of each database. Success shows that this host can
// use the voter.
func (v *Voter) Read(ctx context.Context) (positions map[string]state.Position, err error) {
	old, _, _, err := v.update(ctx, alwaysReread, func(*Record, bool) (*Record, Verdict) { return nil, Agreed })
	if err != nil {
		return nil, err
	}
	return old.Held.Positions(), nil
}

// Status describes the voter's health, based on this host's recent requests.
type Status struct {
	Number uint64        // highest record number seen
	Waits  time.Duration // how long requests have been pending or failing, or 0
	Err    error         // error of the last operation on the record, or nil if it succeeded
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
