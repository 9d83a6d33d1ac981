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

// Config says whose voter it is and how this host reaches it.
type Config struct {
	Store  Store
	ID     string               // the voter's
	Key    []byte               // with which its record is sealed
	Self   string               // ID of this host
	Number uint64               // the highest of a record that this host has seen before
	Now    func() time.Duration // the clock of leases
	Timing Timing               // default as its fields say
	// Fenced returns the newest term that is known to be fenced: claims up to it bind
	// nobody.
	Fenced func() uint64
}

// Voter speaks for the voter on this host. It is safe for concurrent use; what needs the
// record waits for its turn.
type Voter struct {
	cfg  Config
	turn chan struct{} // holds a token while the register is used
	reg  register      // of who has the turn

	primary atomic.Pointer[Claimant] // nil: this host claims nothing

	mu      sync.Mutex
	number  uint64        // guarded by mu; of the newest record that was seen
	record  *Record       // guarded by mu; the one that this host knows; nil: none yet
	led     uint64        // guarded by mu; term in which this host has written as leader last
	written time.Duration // guarded by mu; when the last confirmed write for that was sent
	agreed  time.Duration // guarded by mu; when this host's own write was last seen to stand
	trying  time.Duration // guarded by mu; since when a request is not answered; 0: all are
	failed  error         // guarded by mu; of the last request
}

// Claimant is what a primary's writes carry besides Raft's part: each of them renews its
// claim to the lease.
type Claimant struct {
	Epoch uint64
	// Held returns what the record is to hold of databases, given what it does; nil
	// leaves that as it is, as it has to be until the databases are open for writing. It must not block.
	Held func(old Held) Held
	// Renewed is told until when the claim holds, margin taken off, after each write.
	Renewed func(until time.Duration)
}

// New returns the voter's part on this host. It asks nothing yet.
func New(cfg Config) *Voter {
	cfg.Timing = cfg.Timing.withDefaults()
	v := &Voter{cfg: cfg, turn: make(chan struct{}, 1), number: cfg.Number}
	v.reg = register{store: cfg.Store, id: cfg.ID, key: cfg.Key, now: cfg.Now, timing: cfg.Timing,
		seen: Record{Number: cfg.Number}}
	return v
}

// ID returns the voter's ID.
func (v *Voter) ID() string { return v.cfg.ID }

// Timing returns by which times it goes.
func (v *Voter) Timing() Timing { return v.cfg.Timing }

// take waits for the register; the returned function gives it back.
func (v *Voter) take(ctx context.Context) (release func(), err error) {
	select {
	case v.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the voter's record: %w", ctx.Err())
	}
	v.mu.Lock()
	if v.trying == 0 {
		v.trying = v.cfg.Now()
	}
	v.mu.Unlock()
	return func() {
		v.mu.Lock()
		v.number, v.record = max(v.number, v.reg.seen.Number), v.reg.record
		if v.record != nil && v.record.Write == v.reg.sent {
			v.agreed = v.reg.looked
		}
		v.mu.Unlock()
		<-v.turn
	}, nil
}

// answered notes how a request went.
func (v *Voter) answered(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.failed = err
	if err == nil {
		v.trying = 0
	}
}

// change is the register's, in turn. A record that was seen longer ago than maxAge is read
// again; 0: it is as good as a new one, since a write fails if it is old, and what is refused
// by it still is, but for a claim.
func (v *Voter) change(ctx context.Context, maxAge time.Duration,
	decide func(r *Record, stands bool) (*Record, Verdict)) (*Record, time.Duration, Verdict, error) {
	release, err := v.take(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	defer release()
	if v.reg.record != nil && (v.stands(v.reg.record) || v.rivalled()) && maxAge == 0 {
		maxAge = lookAgain // it may have been given up since
	}
	if maxAge != 0 && v.cfg.Now()-v.reg.looked >= maxAge {
		v.reg.known = false
	}
	old, sent, verdict, err := v.reg.change(ctx, func(r *Record) (*Record, Verdict) { return decide(r, v.stands(r)) })
	v.answered(err)
	return old, sent, verdict, err
}

// stands tells whether a record has promised the lease to the other host, and that may not
// be over: nobody's written time counts. Of the one who has the turn.
func (v *Voter) stands(r *Record) bool {
	return r.Lease.Stands(v.cfg.Self, v.cfg.Fenced(), v.cfg.Now()-v.reg.claimed, v.cfg.Timing)
}

// rivalled tells whether the other host is being elected. Of the one who has the turn.
func (v *Voter) rivalled() bool { return v.reg.rival.AtWork(v.cfg.Now(), v.cfg.Timing) }

// lookAgain is how old a look at the record may be by which a host is refused something
// that it asks for again and again. The wait for a claim begins with the look that sees its last
// renewal, so that nobody writes for that much longer.
const lookAgain = time.Second

// anew is the age at which a record is read in any case.
const anew = -1

// Look tells whether the other host's claim stands, or is about to, by a record that was seen
// just now.
func (v *Voter) Look(ctx context.Context) (stands bool, err error) {
	_, _, verdict, err := v.change(ctx, lookAgain, func(_ *Record, stands bool) (*Record, Verdict) {
		switch {
		case stands:
			return nil, Claimed
		case v.rivalled():
			return nil, Electing
		}
		return nil, Agreed
	})
	return !verdict.Yes(), err
}

// Vote asks for the voter's vote. term is the highest that it knows.
func (v *Voter) Vote(ctx context.Context, c Candidate) (_ Verdict, term uint64, err error) {
	maxAge := time.Duration(0)
	if c.Pre {
		maxAge = lookAgain
	}
	old, _, verdict, err := v.change(ctx, maxAge, func(r *Record, stands bool) (*Record, Verdict) {
		return v.reg.rival.Vote(r, c, stands, v.cfg.Now(), v.cfg.Timing)
	})
	if err != nil {
		return 0, 0, fmt.Errorf("ask for the vote of the archive: %w", err)
	}
	return verdict, old.Raft.Term, nil
}

// askAgain is how often a vote is asked for that only time is in the way of. Mostly what was read
// before answers that.
const askAgain = 50 * time.Millisecond

// AwaitVote is [Voter.Vote] where what only time is in the way of is waited for, while a function
// says so.
func (v *Voter) AwaitVote(ctx context.Context, c Candidate,
	worth func() bool) (verdict Verdict, term uint64, err error) {
	for {
		verdict, term, err = v.Vote(ctx, c)
		if err != nil || verdict != Claimed && verdict != Electing || !worth() || !sleep(ctx, askAgain) {
			return verdict, term, err
		}
	}
}

// Create makes the record of a new voter: by the primary, while both hosts are there.
func (v *Voter) Create(ctx context.Context, log Raft) error {
	release, err := v.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	if v.reg.record == nil {
		_, err = v.reg.write(ctx, &Record{Raft: log})
	}
	if err != nil { // it may be there all the same
		err = v.reg.read(ctx)
	}
	v.answered(err)
	if err != nil {
		return fmt.Errorf("create the voter's record: %w", err)
	}
	return nil
}

// Sign writes a new voter's record as it is and returns the mark of that write, by which
// another host finds out that it has the same record, and no copy of it.
func (v *Voter) Sign(ctx context.Context) (mark string, err error) {
	release, err := v.take(ctx)
	if err != nil {
		return "", err
	}
	defer release()
	v.reg.known = false
	_, _, _, err = v.reg.change(ctx, func(r *Record) (*Record, Verdict) {
		next := *r
		return &next, Write
	})
	v.answered(err)
	if err != nil {
		return "", fmt.Errorf("sign the voter's record: %w", err)
	}
	return v.reg.record.Write, nil
}

// Signed returns [ErrCopy] unless the record is the one that another host has signed so
// just now.
func (v *Voter) Signed(ctx context.Context, mark string) error {
	release, err := v.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	err = v.reg.read(ctx)
	v.answered(err)
	if err == nil && v.reg.record.Write != mark {
		err = ErrCopy
	}
	return err
}

// Claim has all that this host writes as leader from now on claim the lease for a term,
// or, with nil, claim it no more: that gives nothing up that is written.
func (v *Voter) Claim(r *Claimant) { v.primary.Store(r) }

// Log returns what Raft's leader of a term has, for its voter.
type Log func(old Raft) (Raft, error)

// Write brings the record to what this host has, as Raft's leader of a term and, if it
// claims the lease, as primary, unless enough says that what it has written in this term is
// that. Many who wait share one write. It returns the record as it is then; one of a higher
// term says that it was refused.
func (v *Voter) Write(ctx context.Context, term uint64, log Log, enough func(*Record) bool) (*Record, error) {
	release, err := v.take(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	if _, ok := v.Written(term); ok && v.reg.known && enough(v.reg.record) {
		v.answered(nil)
		return v.reg.record, nil
	}
	primary := v.primary.Load()
	var broken error
	_, sent, verdict, err := v.reg.change(ctx, func(r *Record) (*Record, Verdict) {
		if r.Raft.Term > term { // before anything is made: this host may not lead any more
			return nil, Higher
		}
		var next Raft
		if next, broken = log(r.Raft); broken != nil {
			return nil, Agreed
		}
		next.Term = term
		claim, held := primary.part(v.cfg.Self, r.Held)
		return r.Lead(next, claim, held)
	})
	err = cmp.Or(err, broken)
	v.answered(err)
	if err != nil {
		return nil, fmt.Errorf("write the voter's record: %w", err)
	}
	if verdict != Write {
		return v.reg.record, nil
	}
	v.mu.Lock()
	v.led, v.written = term, sent
	v.mu.Unlock()
	if primary != nil {
		primary.Renewed(sent + v.cfg.Timing.Lease - v.cfg.Timing.Margin)
	}
	return v.reg.record, nil
}

// part is what a term adds to a write; nil adds nothing.
func (r *Claimant) part(self string, old Held) (Claim, Held) {
	if r == nil {
		return Claim{}, nil
	}
	return Claim{Epoch: r.Epoch, Node: self}, r.Held(old)
}

// Held returns what the voter holds of databases in a term of Raft that this host leads. It
// reports false until the record is of that term: an earlier one's may have been replaced, and what
// it named be gone.
func (v *Voter) Held(term uint64) (Held, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.record == nil || v.record.Raft.Term != term {
		return nil, false
	}
	return v.record.Held, true
}

// Agreed returns how long ago the voter was last seen to have taken something of this host's in a
// term, a request for its vote too; false: it has not.
func (v *Voter) Agreed(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.agreed, v.agreed != 0 && v.record != nil && v.record.Raft.Term == term
}

// AwaitPace returns once the store takes a write again: what is ready then goes into one.
func (v *Voter) AwaitPace(ctx context.Context) { v.reg.pace.Await(ctx, v.cfg.Now) }

// Written returns how long ago the last confirmed write as leader of a term was sent; false:
// none was.
func (v *Voter) Written(term uint64) (ago time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cfg.Now() - v.written, v.led == term && term != 0
}

// Claims tells whether this host claims the lease with all that it writes.
func (v *Voter) Claims() bool { return v.primary.Load() != nil }

// Promise asks the voter to accept nothing below a candidate's epoch any more, and
// returns what it holds. The candidate leads in the term, its databases are closed.
func (v *Voter) Promise(ctx context.Context, term, epoch uint64) (Held, Verdict, error) {
	old, _, verdict, err := v.change(ctx, 0, func(r *Record, stands bool) (*Record, Verdict) {
		return r.Ask(term, epoch, stands)
	})
	if err != nil {
		return nil, 0, fmt.Errorf("ask the archive where databases stand: %w", err)
	}
	return old.Held, verdict, nil
}

// Release gives up this host's claim of an epoch or an earlier one: its databases are
// closed, or the lease holds without it.
func (v *Voter) Release(ctx context.Context, epoch uint64) error {
	_, _, _, err := v.change(ctx, 0, func(r *Record, _ bool) (*Record, Verdict) { return r.Release(v.cfg.Self, epoch) })
	if err != nil {
		return fmt.Errorf("release the lease in the archive: %w", err)
	}
	return nil
}

// Lift has the voter win an election against this host, whose log ends so, since it has
// entries that nobody else can send. It returns what it has, and the term.
func (v *Voter) Lift(ctx context.Context, term, lastIndex, lastTerm uint64) (Raft, uint64, error) {
	old, _, verdict, err := v.change(ctx, anew, func(r *Record, stands bool) (*Record, Verdict) {
		if !stands && v.rivalled() {
			return nil, Electing
		}
		return r.Lift(v.cfg.ID, term, lastIndex, lastTerm, stands)
	})
	switch {
	case err != nil:
		return Raft{}, 0, fmt.Errorf("have the archive lead for a moment: %w", err)
	case verdict != Write:
		return Raft{}, 0, fmt.Errorf("have the archive lead for a moment: %v", verdict)
	}
	return old.Raft, max(term, old.Raft.Term) + 1, nil
}

// Read reads the record, and so finds out whether this host can speak for the voter.
func (v *Voter) Read(ctx context.Context) (positions map[string]state.Position, err error) {
	old, _, _, err := v.change(ctx, anew, func(*Record, bool) (*Record, Verdict) { return nil, Agreed })
	if err != nil {
		return nil, err
	}
	return old.Held.Positions(), nil
}

// Status is how the voter is, as its last requests on this host tell.
type Status struct {
	Number uint64        // of the newest record that was seen
	Waits  time.Duration // for how long no request was answered; 0: the last one was
	Err    error         // of the last one
}

// Status returns the present one.
func (v *Voter) Status() Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := Status{Number: v.number, Err: v.failed}
	if v.trying != 0 {
		s.Waits = max(v.cfg.Now()-v.trying, 1)
	}
	return s
}
