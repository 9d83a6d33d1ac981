package archivevoter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Config holds the settings that a host needs to use the archive as a Raft voter.
type Config struct {
	Store Store
	ID    string // ID of the voter
	Key   []byte // encrypts the voter's state in the store
	Self  string // ID of this host
	// Each write of the voter's state increments a sequence number. The Number field is the highest sequence
	// number that this host saw before it restarted. Reading a lower one from the store reveals a rollback.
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

	// If the other host cannot be relied on to grant lease renewals, this host records its renewals in the
	// archive instead. The primary field is non-nil during that time. See [Voter.Claim].
	primary atomic.Pointer[Claimant]

	mu          sync.Mutex
	number      uint64        // highest sequence number seen in the voter's state; guarded by mu
	record      *Record       // the voter's state as last read or written, or nil; guarded by mu
	writtenTerm uint64        // Raft term of the last successful write by [Voter.Write]; guarded by mu
	writtenAt   time.Duration // when this host, as Raft leader, sent its last successful write to the store; guarded by mu
	// Both hosts write the voter's state to the same object. agreedAt is when this host last confirmed that the
	// latest write was its own. [Voter.Agreed] reports it. Guarded by mu.
	agreedAt time.Duration
	// pendingSince is the time since which operations on the store have been pending or failing. A successful
	// operation resets it to 0. Guarded by mu.
	pendingSince time.Duration
	lastErr      error // error of the last operation on the store, or nil; guarded by mu
	// voteErr is why the store rejected this host's last vote. A read does not show that the next vote would succeed, so
	// only a write clears it. Guarded by mu.
	voteErr error
}

// A Claimant represents a primary that claims its lease from the archive voter because its follower is
// unavailable. [Voter.Write] uses the Claimant's callbacks to get the primary's recent commits, and to report
// each lease renewal.
type Claimant struct {
	Epoch uint64
	// The Held callback updates the set of recent commits that the archive voter stores for the primary. It
	// receives the stored set and returns the new set, or nil for no change. It must return nil until this host
	// has been promoted to primary. It must not block.
	Held func(old Held) Held
	// Renewed is called after each lease renewal, with the time at which it was sent and the time until which the
	// primary may rely on the lease. The latter already allows for a safety margin.
	Renewed func(sent, until time.Duration)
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

// recordResult saves the outcome of an operation on the store, for [Voter.Status] to report. The caller must hold
// v.sem.
func (v *Voter) recordResult(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.reg.record != nil && v.reg.record.Write == v.reg.lastWriteID {
		v.voteErr = nil
	}
	v.lastErr = cmp.Or(err, v.voteErr)
	if v.lastErr == nil {
		v.pendingSince = 0
	}
}

// The update method decides on a request, such as a vote, with one read-modify-write of the stored [Record]. It
// rereads the Record if the cached copy has reached maxAge.
//
// A maxAge of 0 means no age limit. A stale copy is safe: a write based on it fails, and an outdated term or
// log stays outdated. The exception is a copy that shows another host's lease or election win. Those expire, so
// such a copy is reread after recheckInterval.
func (v *Voter) update(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, claimActive bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.acquire(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.claimActive(v.reg.record) || v.rivalElecting()) && maxAge == 0 {
		// The cached record shows another host's lease or recent election win. Both are temporary, so reread
		// the record periodically, although the caller set no age limit.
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
// to end. The countdown to the lease's expiry starts only when a poll sees the latest renewal, so a longer
// interval slows failover.
const recheckInterval = time.Second

// alwaysReread is the maxAge value that makes [Voter.update] read from the store instead of its cache.
const alwaysReread = -1

// The Look method checks the archive voter's stored state. It returns true if the cluster's other host may
// still hold the lease or has just won an election. The result may be up to a second old.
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
	if _, rejected := errors.AsType[writeError](err); rejected {
		v.mu.Lock()
		v.voteErr = err
		v.mu.Unlock()
	}
	if err != nil {
		return 0, 0, fmt.Errorf("request the archive's vote: %w", err)
	}
	return verdict, old.Raft.Term, nil
}

// voteRetryInterval is how often AwaitVote repeats a vote request while it waits for the other host's lease or
// election to end. It can be short because most retries use the cached [Record] and do not contact the object
// store.
const voteRetryInterval = 50 * time.Millisecond

// AwaitVote requests the archive voter's vote, like [Voter.Vote]. It retries while the cluster's other host
// holds the lease or has just won an election, because both conditions can expire. It gives up when keepWaiting
// returns false or ctx is done.
func (v *Voter) AwaitVote(ctx context.Context, c Candidate,
	keepWaiting func() bool) (verdict Verdict, term uint64, err error) {
	for {
		verdict, term, err = v.Vote(ctx, c)
		if err != nil || verdict != Claimed && verdict != Electing || !keepWaiting() || !backoff.Sleep(ctx, voteRetryInterval) {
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

// The Signed method verifies that both hosts use the same archive. First the other host writes a random ID to
// its archive with [Voter.Sign]. Pass that ID as writeID. The method returns [ErrCopy] if the latest write in
// this host's archive has a different ID.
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

// The Claim method makes [Voter.Write] record this host's lease as primary whenever it writes to the archive.
// Each such write counts as a lease grant from the archive voter. Claim(nil) stops the renewals, but does not
// release the lease.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log is a function that returns the Raft leader's current log and snapshot, so that they can be copied to the
// archive. Its argument is the Raft state that the archive currently holds.
type Log func(old Raft) (Raft, error)

// The Write method replicates this host's Raft log to the archive voter, as if to a follower. This host must be
// the leader of the given term. The result is the voter's [Record]. A higher term in that Record means that the
// write was rejected.
//
// While [Voter.Claim] is in effect, the write also renews the primary's lease and saves its recent commits.
//
// After the first write of a term, the method may pass the cached Record to upToDate. If that callback returns
// true, nothing is written.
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
		primary.Renewed(sent, sent+v.cfg.Timing.Lease-v.cfg.Timing.Margin)
	}
	return v.reg.record, nil
}

// claimAndTails returns the primary's lease and recent commits, for [Voter.Write] to store in the archive. It
// returns zero values if r is nil.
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

// Both hosts write the archive voter's state to the same object. The Agreed method returns how long ago this
// host last confirmed that the latest write was its own. A leader uses that to skip needless heartbeat
// requests. Any write counts, including a vote.
//
// The ok result is false if there was no confirmation yet, or if the state last seen is from a different Raft
// term.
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

// A primary without a reachable follower saves its commits in the archive voter. The Promise method asks that
// voter to reject further writes from Raft terms below the given one. It returns the commits saved so far, and
// a Verdict that says whether the voter agreed.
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

// As a Raft voter, the archive stores a Raft log. The Lift method fetches that log for a host that lags behind.
// It also reserves and returns a new term. The caller delivers the log by posing as the leader of that term,
// because Raft accepts entries only from a leader.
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
	v.retryWrite(ctx)
	return old.Held.Positions(), nil
}

// retryWrite checks whether a store that has rejected a vote accepts writes again.
func (v *Voter) retryWrite(ctx context.Context) {
	v.mu.Lock()
	rejected := v.voteErr != nil
	v.mu.Unlock()
	if rejected && v.reg.probe(ctx) == nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.voteErr, v.lastErr, v.pendingSince = nil, nil, 0
	}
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
