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
	// Number detects that the voter's state in the archive was replaced with an older version. Each write
	// increments a counter in that state. Set Number to the highest value that this host saw before it
	// restarted.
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

	// primary is set while this host needs a primary's lease from the archive. Each write of the Raft log to
	// the archive then also renews that lease.
	primary atomic.Pointer[Claimant]

	mu          sync.Mutex
	number      uint64        // highest sequence number seen in the voter's state; guarded by mu
	record      *Record       // the voter's state as last read or written, or nil; guarded by mu
	writtenTerm uint64        // Raft term in which this host last wrote the voter's state as leader; guarded by mu
	writtenAt   time.Duration // when this host, as Raft leader, sent its last successful write to the store; guarded by mu
	// agreedAt is when this host last wrote the voting state in the archive, or last read it and found its own
	// write still in place. Guarded by mu.
	agreedAt time.Duration
	// pendingSince is the time since which operations on the store have been pending or failing. A successful
	// operation resets it to 0. Guarded by mu.
	pendingSince time.Duration
	lastErr      error // error of the last operation on the store, or nil; guarded by mu
}

// Claimant describes a primary that counts the archive as one voter in its quorum. Like any voter, the archive
// must then grant the primary's lease and store its recent commits. A Claimant supplies the data for both to
// [Voter.Write].
type Claimant struct {
	Epoch uint64
	// Held returns the primary's unarchived commits, to be stored with the next write of the Raft log to the
	// archive. It receives the commits that are stored now, and may return nil to keep them. It must return nil
	// while this host is only a candidate for primary, and it must not block.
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

// acquire waits for exclusive access to the voter's state in the archive and to the local cache of that state,
// v.reg. The caller must call release when it is done. Releasing also makes the results visible to methods such
// as [Voter.Status], which do not wait for that access.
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

// update runs one read-modify-write cycle on the voter's state in the archive. It starts from a cached copy of
// that state if the copy is younger than maxAge.
//
// A maxAge of 0 accepts a copy of any age. That is safe, because a write based on a stale copy fails its
// compare-and-swap. Most denials also stay correct, because the voter's term and log never move backward.
//
// The exception is a denial because another host holds the lease or is being elected. Those conditions pass, so
// a copy that shows either one is reread after recheckInterval.
func (v *Voter) update(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, claimActive bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.claimActive(v.reg.record) || v.rivalElecting()) && maxAge == 0 {
		// According to the cached state, another host holds the lease or is being elected. That can change at
		// any time, so limit how long the cached state is used before it is read from the archive again.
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

// rivalElecting reports whether this host should postpone its own election because the archive recently voted
// for a competing host. The caller must hold v.sem.
func (v *Voter) rivalElecting() bool { return v.reg.rival.AtWork(v.cfg.Now(), v.cfg.Timing) }

// recheckInterval is how often a host rereads the voting state in the archive while it waits for another host's
// lease or election to end.
//
// A longer interval slows failover. A host starts counting down a lease only when it reads the lease's last
// renewal, which can be one interval after that renewal was written.
const recheckInterval = time.Second

// alwaysReread is the maxAge value that makes [Voter.update] read from the store instead of its cache.
const alwaysReread = -1

// Look reports whether the archive, acting as a Raft voter, currently backs another host. That is the case if
// the archive has granted that host a lease that may still be valid, or has just voted for it. The answer may
// be up to a second old.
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

// Sign is the first half of a check that two hosts share one object store, rather than each using its own copy.
// It writes a random ID into the voter's state in the store, and returns that ID. The second host then passes
// the ID to [Voter.Signed], which looks for it in the store.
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

// Signed is the second half of a check that two hosts share one object store, rather than each using its own
// copy. The first host has called [Voter.Sign] to write a random ID to the store. Signed returns [ErrCopy] if
// this host reads a different ID there.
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

// Claim registers this host as a primary that needs a lease from the archive. From then on, each write of the
// Raft log to the archive also acquires or renews that lease. Passing nil stops the renewals, but does not
// release the current lease.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log is a function that returns the leader's current Raft log and snapshot, for the archive voter to store.
// Its argument is the Raft state that the voter has now.
type Log func(old Raft) (Raft, error)

// Write copies this host's Raft log to the archive, which acts as a Raft voter, and returns the voter's
// resulting state. This host must be the leader of the given term. A higher term in the result means that the
// write was rejected.
//
// After a call to [Voter.Claim], the same write also renews the primary's lease and stores its unarchived
// commits.
//
// Concurrent callers can share one write. If this host has already written in this term, Write first passes the
// cached state to upToDate. If upToDate returns true, nothing is written.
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
		// Compare terms before reading the local Raft log. If this host is no longer the leader, that read
		// fails, and its error would hide from the caller that the archive is in a newer term.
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

// claimAndTails returns what a primary writes to the archive along with its Raft log: a request for the lease,
// and its unarchived commits. It returns zero values if r is nil.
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

// Agreed returns how long ago this host last knew that the voting state in the archive came from its own write.
// Any kind of write counts, including a vote. The ok result is false if this host never knew that, or if the
// state it last saw is not from the given Raft term.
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

// Claims reports whether this host is registered, by [Voter.Claim], as a primary that needs a lease from the
// archive.
func (v *Voter) Claims() bool { return v.primary.Load() != nil }

// Promise prepares this host to become primary when the archive acts as a Raft voter. It asks the archive to
// reject writes from earlier terms from now on. It returns the recent commits that earlier primaries left in
// the voter's state, and a verdict that shows whether the archive agreed.
//
// This host must be the Raft leader in the given term, and its databases must already reject writes.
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

// Lift is the first step in catching up this host from a newer Raft log that is stored in the archive. Raft
// accepts entries only from a leader, so the archive must briefly act as one. Lift starts a new term in which
// the archive votes for itself. It returns the stored log and the new term.
//
// The arguments give this host's term and last log entry. Lift fails if this host's log is up to date, or if
// another host holds the lease or is being elected.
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

// Status describes how well the archive is working as a Raft voter, judging by this host's recent requests to
// it.
type Status struct {
	// Number is how many times the voting state in the archive has been written, as far as this host knows.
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
