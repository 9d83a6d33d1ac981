package reconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
)

// Archive is the node's archive in its role as the third voter of a two-host cluster (package
// archivevoter). Implementations must be safe for concurrent use.
type Archive interface {
	// Place identifies the object store that this node is configured with. The archive voter is used only in
	// the store in which it was created. A record in any other store is a copy and may be outdated.
	Place() string
	// Open returns the store that holds the voter's record. An error explains why the archive cannot vote,
	// permanently or for now.
	Open(ctx context.Context) (archivevoter.Store, error)
	// Ready returns nil on a primary once the archive has every database. The archive voter then needs to
	// store only the commits that follow.
	Ready() error
	// Held returns the unarchived commits that the voter's record should hold while this node is primary. The
	// old argument is what the record holds now, and the result must reach at least the same positions. Held
	// must not block.
	Held(old archivevoter.Held) archivevoter.Held
	// Drop deletes a former voter's record and all objects that belong to it.
	Drop(ctx context.Context, id string) error
}

// ArchiveConfig holds the dependencies of an [ArchiveVoter].
type ArchiveConfig struct {
	DataDir string
	Name    string        // the node's name
	Archive Archive       // nil if the archive cannot vote
	Fenced  func() uint64 // returns the highest epoch in which no primary can write any more
	Timing  member.Timing
	Logger  *slog.Logger
}

// ArchiveVoter is this node's handle on the archive voter, which has no process of its own: the node acts
// for it by reading and writing its record. It is safe for concurrent use.
type ArchiveVoter struct {
	member *member.Member
	config ArchiveConfig
	logger *slog.Logger

	muted atomic.Bool // set while the voter is being added; Raft must not use it yet

	mu       sync.Mutex
	voter    *archivevoter.Voter // nil if there is no archive voter or this node cannot use its record; guarded by mu
	saved    archivevoter.Saved  // content of the voter file in the data directory; guarded by mu
	moved    bool                // the archive voter was created in another store than the configured one; guarded by mu
	obstacle error               // why the archive does not vote although it should; guarded by mu
}

// OpenArchiveVoter loads the archive voter's saved identity, if any, from the data directory.
func OpenArchiveVoter(m *member.Member, config ArchiveConfig) (*ArchiveVoter, error) {
	a := &ArchiveVoter{member: m, config: config, logger: config.Logger}
	saved, err := archivevoter.Load(config.DataDir)
	if err != nil {
		return nil, err
	}
	a.adopt(saved)
	return a, nil
}

// adopt sets up access to the archive voter that saved describes. It leaves a.voter nil if there is no such
// voter or no archive, or if the voter's record is lost or in another store.
func (a *ArchiveVoter) adopt(saved archivevoter.Saved) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.saved, a.voter, a.moved = saved, nil, false
	if saved.ID == "" || saved.Lost || a.config.Archive == nil {
		return
	}
	if place := a.config.Archive.Place(); place != saved.Place {
		a.moved = true
		a.logger.Warn("this node now uses a different archive, which has no voter record; "+
			"a new record is created when both hosts are available",
			"voter", saved.ID, "was", saved.Place, "is", place)
		return
	}
	a.voter = archivevoter.New(archivevoter.Config{
		Store: &lazyStore{open: a.config.Archive.Open}, ID: saved.ID, Key: saved.Key, Self: a.member.Self(),
		Number: saved.Number,
		Now:    clock.Now, Fenced: a.config.Fenced, Timing: a.config.Timing.Archive,
	})
}

// get returns the archive voter with the given ID, or nil if this node cannot use its record.
func (a *ArchiveVoter) get(id string) *archivevoter.Voter {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.voter == nil || a.voter.ID() != id {
		return nil
	}
	return a.voter
}

// Speak passes the current archive voter to Raft, so that Raft's requests for that voter become reads and
// writes of its record in the archive. While the archive votes, Speak also lengthens the election timeout, to
// give the object store time to respond.
func (a *ArchiveVoter) Speak() {
	if err := a.member.Raft.Unhurried(a.member.ArchiveVoter() != ""); err != nil {
		a.logger.Warn("cannot adjust the election timeout for the archive voter", "error", err)
	}
	a.mu.Lock()
	v := a.voter
	a.mu.Unlock()
	if a.muted.Load() {
		v = nil
	}
	a.member.Raft.Speak(v)
}

// setObstacle records why the archive does not vote although it should, and logs each new reason. nil
// clears it.
func (a *ArchiveVoter) setObstacle(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && (a.obstacle == nil || a.obstacle.Error() != err.Error()) {
		a.logger.Info("the archive does not vote yet", "reason", err)
	}
	a.obstacle = err
}

// voting returns the archive voter if it is a Raft voter and this node can use its record, and otherwise
// nil.
func (a *ArchiveVoter) voting() *archivevoter.Voter {
	if id := a.member.ArchiveVoter(); id != "" {
		return a.get(id)
	}
	return nil
}

// learn waits until the replicated state has the archive voter with the given ID. It then durably saves the
// voter's ID and key, and sets up access to the voter's record. Both hosts do this before the voter is
// added to Raft.
func (a *ArchiveVoter) learn(ctx context.Context, id string) error {
	if a.config.Archive == nil {
		return fmt.Errorf("%w: node %s has no archive that can vote; start it with the same --archive", member.ErrInvalid,
			a.config.Name)
	}
	for a.get(id) == nil {
		changed := a.member.Changed()
		if vote := a.member.State().ArchiveVoter(); vote.ID == id {
			saved := archivevoter.Saved{ID: id, Key: vote.Key, Place: a.config.Archive.Place()}
			if err := saved.Save(a.config.DataDir); err != nil {
				return err
			}
			a.adopt(saved)
			a.Speak()
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for the cluster state to include voter %s: %w", id, ctx.Err())
		}
	}
	return nil
}

// Run updates Raft's access to the archive voter, and this node's file about that voter, once per second
// until ctx is done.
func (a *ArchiveVoter) Run(ctx context.Context) {
	checked := ""
	for {
		id := a.member.ArchiveVoter()
		a.Speak()
		v := a.get(id)
		if v != nil && checked != id { // check once per process and voter that the record still exists
			if _, err := v.Read(ctx); err == nil || errors.Is(err, archivevoter.ErrLost) {
				checked = id
			}
		}
		if err := a.persist(); err != nil {
			a.logger.Warn("cannot save the archive voter state", "error", err)
		}
		select {
		case <-aligned.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// maxNumberLag is how far the archive voter's record may advance before its sequence number is saved in the
// data directory again. It limits disk writes.
const maxNumberLag = 100

// persist saves two facts about the archive voter's record in the data directory: its sequence number, at
// intervals of maxNumberLag, and whether it is lost. It deletes the file once the cluster no longer has that
// voter.
func (a *ArchiveVoter) persist() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.saved.ID == "" {
		return nil
	}
	if s, ok := a.member.Current(); ok && s.ArchiveVoter().ID != a.saved.ID && a.member.ArchiveVoter() != a.saved.ID {
		a.saved, a.voter, a.moved = archivevoter.Saved{}, nil, false
		return archivevoter.Forget(a.config.DataDir)
	}
	if a.voter == nil {
		return nil
	}
	status, next := a.voter.Status(), a.saved
	if status.Number >= next.Number+maxNumberLag || next.Number == 0 {
		next.Number = status.Number
	}
	if errors.Is(status.Err, archivevoter.ErrLost) {
		next.Lost = true
	}
	// Log only if the archive voter is in the Raft configuration. If it was not added yet, setObstacle reports
	// the reason.
	if next.Lost && a.member.ArchiveVoter() == next.ID {
		a.logger.Error("the archive is no longer a voter because its record was deleted or replaced with an older version; "+
			"a new record is created when both hosts are available",
			"voter", next.ID)
	}
	if next.Number == a.saved.Number && next.Lost == a.saved.Lost {
		return nil
	}
	if err := next.Save(a.config.DataDir); err != nil {
		return err
	}
	a.saved = next
	if next.Lost {
		a.voter = nil
	}
	return nil
}

// lost reports whether this node can no longer use the archive voter with the given ID, because its record
// was deleted or replaced, or is not in this node's archive.
func (a *ArchiveVoter) lost(id string) bool {
	v := a.get(id)
	return v == nil || errors.Is(v.Status().Err, archivevoter.ErrLost)
}

// Ask requests the archive voter's database positions for a candidate, in the given Raft term. It first waits
// for the closed channel, which signals that this node's databases reject writes. If the other host is
// responsive, Ask then waits up to hostResponseWait, because that host's response makes the request
// unnecessary.
func (a *ArchiveVoter) Ask(ctx context.Context, id string, term, epoch uint64,
	closed <-chan struct{}) (promote.Answer, error) {
	select {
	case <-closed:
	case <-ctx.Done():
		return promote.Answer{}, ctx.Err()
	}
	for begun := time.Now(); a.member.Raft.Silence() < a.member.Silence() && time.Since(begun) < hostResponseWait; {
		select {
		case <-time.After(a.member.Silence() / 8):
		case <-ctx.Done():
			return promote.Answer{}, ctx.Err()
		}
	}
	v := a.get(id)
	if v == nil {
		return promote.Answer{}, fmt.Errorf("%w: this node cannot request the archive's vote", member.ErrUnreachable)
	}
	held, verdict, err := v.Promise(ctx, term, epoch)
	if err != nil {
		return promote.Answer{}, err
	}
	if !verdict.Yes() {
		return promote.Answer{}, fmt.Errorf("request database positions from the archive: %v", verdict)
	}
	return promote.Answer{Node: id, Positions: held.Positions(), NoPromote: true}, nil
}

// hostResponseWait is how long a candidate waits for a live host's positions before it turns to the archive
// voter.
const hostResponseWait = 3 * time.Second

// Quiet reads the archive voter's record and reports whether the other host neither holds the lease there
// nor is being elected. A host calls it when it stops hearing from the primary. It returns false if the
// record cannot be read.
func (a *ArchiveVoter) Quiet(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	v := a.get(id)
	if v == nil {
		return false
	}
	claimed, err := v.Look(ctx)
	return err == nil && !claimed
}

// Held returns the unarchived commits in the archive voter's record, as this node last saw it. It returns nil
// unless the record is from the current Raft term. It is meant for the Raft leader: a candidate that has the
// voter's response, or a primary that needs the voter.
func (a *ArchiveVoter) Held() archivevoter.Held {
	v := a.voting()
	if v == nil {
		return nil
	}
	held, _ := v.Held(a.member.Raft.Status().Term)
	return held
}

// ArchiveStatus is this node's view of the archive voter's status.
type ArchiveStatus struct {
	Wanted bool
	Votes  bool
	Needed bool          // this node is primary, and its lease and syncs may depend on the archive voter
	Silent time.Duration // how long requests to the store have been pending or failing; otherwise 0
	Err    error         // why the archive does not vote or this node cannot use it; otherwise the last request's error, if any
}

// Status returns the archive voter's current status. The needed flag means that this primary's lease and
// syncs may depend on the voter.
func (a *ArchiveVoter) Status(needed bool) ArchiveStatus {
	id := a.member.ArchiveVoter()
	vote := ArchiveStatus{Wanted: a.member.State().ArchiveVoter().Wanted, Votes: id != "", Needed: id != "" && needed}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.saved.Lost:
		vote.Err = archivevoter.ErrLost
	case vote.Votes && a.moved:
		vote.Err = errMoved
	case !vote.Votes:
		vote.Err = a.obstacle
	case a.voter != nil:
		s := a.voter.Status()
		vote.Silent, vote.Err = s.Waits, s.Err
	}
	return vote
}

// errMoved means that this node's archive is no longer the one that holds the voter's record.
var errMoved = fmt.Errorf("%w: this node's archive has changed since the archive became a voter", archivevoter.ErrLost)

// lazyStore is a store that is opened on first use.
type lazyStore struct {
	open func(context.Context) (archivevoter.Store, error)

	mu    sync.Mutex
	store archivevoter.Store // guarded by mu
}

func (s *lazyStore) get(ctx context.Context) (archivevoter.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.store == nil {
		opened, err := s.open(ctx)
		if err != nil {
			return nil, err
		}
		s.store = opened
	}
	return s.store, nil
}

// Read implements [archivevoter.Store].
func (s *lazyStore) Read(ctx context.Context, key string) ([]byte, string, error) {
	opened, err := s.get(ctx)
	if err != nil {
		return nil, "", err
	}
	return opened.Read(ctx, key)
}

// Replace implements [archivevoter.Store].
func (s *lazyStore) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	opened, err := s.get(ctx)
	if err != nil {
		return "", err
	}
	return opened.Replace(ctx, key, version, content)
}

// Delete implements [archivevoter.Store].
func (s *lazyStore) Delete(ctx context.Context, keys ...string) error {
	opened, err := s.get(ctx)
	if err != nil {
		return err
	}
	return opened.Delete(ctx, keys...)
}

// release removes this node's lease from the archive voter's record, and reports whether that is known to
// have succeeded. Otherwise the lease there eventually expires.
func (a *ArchiveVoter) release(ctx context.Context, v *archivevoter.Voter, epoch uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, v.Timing().Request/2)
	defer cancel()
	if err := v.Release(ctx, epoch); err != nil {
		a.logger.Info("cannot release the lease in the archive; it expires automatically", "epoch", epoch, "error", err)
		return false
	}
	a.logger.Info("the archive no longer holds the lease", "epoch", epoch)
	return true
}
