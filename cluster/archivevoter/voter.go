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

// Config holds the settings that a host needs to use the archive as a Raft voter.
type Config struct {
	Store Store
	ID    string // ID of the voter
	Key   []byte // encrypts the voter's state in the store
	Self  string // ID of this host
	// Number is the highest [Record.Number] that this host saw before it restarted. A lower number in the store
	// means that the stored Record was replaced with an older version.
	Number uint64
	Now    func() time.Duration // returns the time on the clock that lease deadlines use
	Timing Timing               // zero fields get their defaults
	// Fenced returns the highest epoch whose primary is known to have stopped writing. The voter ignores leases
	// from that epoch and earlier ones.
	Fenced func() uint64
}

// Voter emulates the third Raft voter of a two-host cluster. Each host runs its own Voter, and the two share
// their state through one object in the archive. It is safe for concurrent use, and serializes its operations
// on that object.
type Voter struct {
	cfg Config
	sem chan struct{} // semaphore that guards reg
	reg register      // guarded by sem

	// The primary field is non-nil while this host renews its lease by writing to the archive, because it
	// cannot rely on the other host to grant renewals. See [Voter.Claim].
	primary atomic.Pointer[Claimant]

	mu          sync.Mutex
	number      uint64        // highest sequence number seen in the voter's state; guarded by mu
	record      *Record       // the voter's state as last read or written, or nil; guarded by mu
	writtenTerm uint64        // Raft term of the last successful write by [Voter.Write]; guarded by mu
	writtenAt   time.Duration // when this host, as Raft leader, sent its last successful write to the store; guarded by mu
	// agreedAt is when this host last confirmed that the stored [Record] had not been overwritten by the other
	// host. [Voter.Agreed] reports it. Guarded by mu.
	agreedAt time.Duration
	// pendingSince is the time since which operations on the store have been pending or failing. A successful
	// operation resets it to 0. Guarded by mu.
	pendingSince time.Duration
	lastErr      error // error of the last operation on the store, or nil; guarded by mu
}

// While its follower is unavailable, a primary saves its lease and new commits in the archive. A Claimant holds
// that primary's epoch and callbacks. [Voter.Write] uses the callbacks to get the commits and to report lease
// renewals.
type Claimant struct {
	Epoch uint64
	// The Held callback receives the commits that are currently saved in the archive, and returns their
	// replacement. Returning nil leaves them unchanged. The callback must return nil until this host has been
	// promoted to primary. It must not block.
	Held func(old Held) Held
	// Renewed is called after each lease renewal, with the time until which the primary may rely on the lease.
	// That time already allows for a safety margin.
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

// acquire waits for exclusive access to v.reg. The caller must call the returned function when it is done. That
// function also copies the cached state to fields that other methods can read without waiting.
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

// update decides on a request, such as a vote, with one read-modify-write of the stored [Record]. It skips the
// read if the cached Record is younger than maxAge.
//
// If maxAge is 0, the cache normally does not expire. That is safe: a write based on a stale Record fails, and
// a denial for an outdated term or log remains correct. A denial because of another host's lease or election is
// only temporary, so in that case the cache expires after recheckInterval.
func (v *Voter) update(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, claimActive bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.claimActive(v.reg.record) || v.rivalElecting()) && maxAge == 0 {
		// With maxAge 0, the cached record would never expire. But it shows another host's lease or recent
		// election win, and those end, so reread the record periodically.
		maxAge = recheckInterval
	}
	if maxAge != 0 && v.cfg.Now()-v.reg.confirmedAt >= maxAge {
		v.reg.cacheValid = false
	}
	old, sent, verdict, err := v.reg.update(ctx, func(r *Record) (*Record, Verdict) { return decide(r, v.claimActive(r)) })
	v.recordResult(err)
	return old, sent, verdict, err
}

// claimActive reports whether the other host may still hold the lease that is recorded in r. The caller must
// hold v.sem.
func (v *Voter) claimActive(r *Record) bool {
	return r.Lease.Stands(v.cfg.Self, v.cfg.Fenced(), v.cfg.Now()-v.reg.claimSeenAt, v.cfg.Timing)
}

// rivalElecting reports whether the other host was just elected Raft leader and still needs time to become
// primary. The caller must hold v.sem.
func (v *Voter) rivalElecting() bool { return v.reg.rival.AtWork(v.cfg.Now(), v.cfg.Timing) }

// recheckInterval is how often a host polls the archive while it waits for the other host's lease or election
// to end. The polling host counts a lease from the moment it sees the latest renewal, so a longer interval
// slows failover.
const recheckInterval = time.Second

// alwaysReread is the maxAge value that makes [Voter.update] read from the store instead of its cache.
const alwaysReread = -1

// Both hosts record their leases and election wins in the archive. Look reads that record, and returns true if
// the other host may still hold the lease or has just won an election. The answer may be up to a second old.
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

// Vote asks the archive, acting as a Raft voter, to vote for a candidate. The returned term is the one that the
// archive was in when it received the request.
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

// voteRetryInterval is how often AwaitVote repeats a vote request while it waits for the other host's lease or
// election to end. It can be short because most retries use the cached [Record] and do not contact the object
// store.
const voteRetryInterval = 50 * time.Millisecond

// AwaitVote is like [Voter.Vote], but repeats the vote request after a temporary denial. A denial is temporary
// if the cluster's other host holds the lease or has just won an election. AwaitVote gives up when keepWaiting
// returns false or ctx is done.
func (v *Voter) AwaitVote(ctx context.Context, c Candidate,
	keepWaiting func() bool) (verdict Verdict, term uint64, err error) {
	for {
		verdict, term, err = v.Vote(ctx, c)
		if err != nil || verdict != Claimed && verdict != Electing || !keepWaiting() || !sleep(ctx, voteRetryInterval) {
			return verdict, term, err
		}
	}
}

// Create writes the object that holds this voter's state for the first time. The primary calls it before adding
// the voter to the Raft configuration.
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

// Sign writes a random ID to the archive and returns it. The other host looks for the ID with [Voter.Signed],
// to verify that both hosts use the same archive.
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

// The Signed method verifies that both hosts use the same archive. The caller passes the random ID that the
// other host got from [Voter.Sign]. If the [Record] in this host's archive has a different write ID, the method
// returns [ErrCopy].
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

// The Claim method makes this host acquire or renew its lease as primary whenever [Voter.Write] writes to the
// archive. Claim(nil) stops the renewals, but does not release the lease.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log is a function that returns the Raft leader's current log and snapshot, so that they can be copied to the
// archive. Its argument is the Raft state that the archive currently holds.
type Log func(old Raft) (Raft, error)

// Write replicates this host's Raft log to the archive, as if to a follower, and returns the stored state. This
// host must be the leader of the given term. A higher term in the result means that the write was rejected.
//
// If a [Claimant] is set, the write also renews the primary's lease and saves its recent commits.
//
// If this host has already written in this term, upToDate may be called with the cached state. A true result
// skips the write.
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
		// Check for a newer term before calling the log callback. That callback fails on a deposed leader, and
		// its error would hide the newer term from the caller.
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

// claimAndTails returns the lease and the recent commits that this primary's next write stores in the archive.
// A nil Claimant returns zero values.
func (r *Claimant) claimAndTails(self string, old Held) (Claim, Held) {
	if r == nil {
		return Claim{}, nil
	}
	return Claim{Epoch: r.Epoch, Node: self}, r.Held(old)
}

// The Held method returns the recent commits that a primary has saved in the archive, from this host's cache.
// This host must be the Raft leader of the given term.
//
// A cache from another term may list commits that another leader has since deleted. In that case the method
// returns nil, false.
func (v *Voter) Held(term uint64) (Held, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.record == nil || v.record.Raft.Term != term {
		return nil, false
	}
	return v.record.Held, true
}

// The Agreed method returns how long ago this host last confirmed that it was the latest writer of the stored
// [Record]. Any write counts, including a vote. The ok result is false if this host has never confirmed that,
// or if the Record was last seen in a different Raft term.
func (v *Voter) Agreed(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.agreedAt, v.agreedAt != 0 && v.record != nil && v.record.Raft.Term == term
}

// AwaitPace blocks until the store's rate limit allows another write, or ctx is done. The caller can then batch
// all pending changes into that write.
func (v *Voter) AwaitPace(ctx context.Context) { v.reg.throttle.Await(ctx, v.cfg.Now) }

// The Written method returns how long ago this host sent its last successful [Voter.Write] to the archive. The
// ok result is false unless that write was in the given Raft term.
func (v *Voter) Written(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.writtenAt, v.writtenTerm == term && term != 0
}

// Claims reports whether [Voter.Claim] is in effect, so that [Voter.Write] also renews this host's lease.
func (v *Voter) Claims() bool { return v.primary.Load() != nil }

// Promise records the given Raft term in the archive, so that the primaries of earlier terms can save no more
// commits there. It returns the commits saved so far. The Verdict says whether the request was granted.
//
// This host must be the Raft leader of the given term, and its databases must already reject writes.
func (v *Voter) Promise(ctx context.Context, term, epoch uint64) (Held, Verdict, error) {
	old, _, verdict, err := v.update(ctx, 0, func(r *Record, claimActive bool) (*Record, Verdict) {
		return r.Ask(term, epoch, claimActive)
	})
	if err != nil {
		return nil, 0, fmt.Errorf("request database positions from the archive: %w", err)
	}
	return old.Held, verdict, nil
}

// Release deletes this host's lease from the archive, so that the other host need not wait for it to expire. A
// lease from a later epoch than the given one is kept.
//
// Call Release only when this host has stopped writing or no longer depends on that lease.
func (v *Voter) Release(ctx context.Context, epoch uint64) error {
	_, _, _, err := v.update(ctx, 0, func(r *Record, _ bool) (*Record, Verdict) { return r.Release(v.cfg.Self, epoch) })
	if err != nil {
		return fmt.Errorf("release the lease in the archive: %w", err)
	}
	return nil
}

// Lift fetches the copy of the Raft log in the archive, for a host whose own log is older. The host's Raft
// instance accepts entries only from a leader, so the caller must pose as one when it delivers them. Lift
// reserves a new term for that purpose, and returns the log and the term.
//
// The arguments are this host's term and last log entry. Lift fails if this host is up to date, or if the other
// host holds the lease or has just won an election.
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

// Read returns each database's last position according to the archive voter's [Record]. It bypasses the cache,
// so success also proves that this host can find and decrypt the Record.
func (v *Voter) Read(ctx context.Context) (positions map[string]state.Position, err error) {
	old, _, _, err := v.update(ctx, alwaysReread, func(*Record, bool) (*Record, Verdict) { return nil, Agreed })
	if err != nil {
		return nil, err
	}
	return old.Held.Positions(), nil
}

// Status summarizes this host's recent requests to the object store that holds the emulated Raft voter's state.
type Status struct {
	// Number is the highest [Record.Number] that this host has seen. That counter increases with each write to
	// the stored Record.
	Number uint64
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
