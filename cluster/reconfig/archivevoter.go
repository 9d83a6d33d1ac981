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

// Archive is the node's archive in its role as the third voter of a two-host cluster. That voter has no
// process: its state is one record in the object store (package archivevoter). Implementations must be safe for
// concurrent use.
type Archive interface {
	// Place returns a string that identifies this node's configured object store. The node uses it to notice
	// that the archive has moved. The archive's voting state must not be used after a move, because the copy
	// may be outdated.
	Place() string
	// Open returns the object store in which the archive, acting as a Raft voter, keeps its state. An error
	// explains why the archive cannot vote, permanently or for now.
	Open(ctx context.Context) (archivevoter.Store, error)
	// Ready returns nil if the archive can become a Raft voter. This node must be primary, and the archive must
	// already contain every database that has commits. As a voter, the archive then needs to store only the
	// later commits.
	Ready() error
	// Held returns the recent commits that are not archived yet, so that the archive can store them in its role
	// as a voter. The result replaces the previously stored commits, which are passed as the argument. No
	// database may move backward as a result. Held must not block.
	Held(old archivevoter.Held) archivevoter.Held
	// Drop deletes everything that the archive stored while it acted as the Raft voter with the given ID.
	Drop(ctx context.Context, id string) error
}

// ArchiveConfig holds the dependencies of an [ArchiveVoter].
type ArchiveConfig struct {
	DataDir string
	Name    string  // the node's name
	Archive Archive // nil if the archive cannot vote
	// Fenced returns the highest epoch whose primary is known to have stopped writing.
	Fenced func() uint64
	Timing member.Timing
	Logger *slog.Logger
}

// ArchiveVoter is this node's handle on the archive voter, an object store that casts the third vote in a
// two-host cluster. That voter has no process of its own. Its state is one record in the store, which the hosts
// read and write on its behalf. An ArchiveVoter is safe for concurrent use.
type ArchiveVoter struct {
	member *member.Member
	config ArchiveConfig
	logger *slog.Logger

	// muted stops Raft from sending requests to the archive, the third voter of a two-host cluster. It is set
	// while that voter is being added, so that the change can commit only if both hosts have stored it.
	muted atomic.Bool

	mu sync.Mutex
	// voter reads and writes the state that the archive keeps as a Raft voter. It is nil if this node knows of
	// no such state or cannot use it. Guarded by mu.
	voter *archivevoter.Voter
	// saved is a copy of this node's voter.json file. It holds the ID, key and store location that the node
	// needs to use the archive's vote. Guarded by mu.
	saved archivevoter.Saved
	// moved is set if this node's archive location has changed since the archive was set up as a Raft voter.
	// Guarded by mu.
	moved bool
	// obstacle is the reason why this node, as primary, could not add the archive as a Raft voter, or nil.
	// Guarded by mu.
	obstacle error
}

// OpenArchiveVoter returns this node's handle on the archive voter (an object store that casts the third vote).
// It loads that voter's saved identity, if any, from the data directory.
func OpenArchiveVoter(m *member.Member, config ArchiveConfig) (*ArchiveVoter, error) {
	a := &ArchiveVoter{member: m, config: config, logger: config.Logger}
	saved, err := archivevoter.Load(config.DataDir)
	if err != nil {
		return nil, err
	}
	a.adopt(saved)
	return a, nil
}

// adopt creates the client through which this node uses the archive's vote, from the details saved in the data
// directory. It leaves the client nil if the vote is unusable, for example because the archive has moved to
// another store.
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

// get returns the archive voter (an object store that casts the third vote) with the given ID, or nil if this
// node has no access to that voter.
func (a *ArchiveVoter) get(id string) *archivevoter.Voter {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.voter == nil || a.voter.ID() != id {
		return nil
	}
	return a.voter
}

// Speak tells Raft how to reach the archive voter (an object store that casts the third vote). Raft's requests
// to that voter then become reads and writes in the store. While the archive votes, Speak also raises the
// election timeout if necessary, to give the store time to respond.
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

// setObstacle records why the archive could not be added as a Raft voter, and logs each new reason. A nil error
// clears the reason.
func (a *ArchiveVoter) setObstacle(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && (a.obstacle == nil || a.obstacle.Error() != err.Error()) {
		a.logger.Info("the archive does not vote yet", "reason", err)
	}
	a.obstacle = err
}

// voting returns the client for the archive's voting state in the object store. It returns nil if the archive
// is not currently a Raft voter, or if this node cannot use that state.
func (a *ArchiveVoter) voting() *archivevoter.Voter {
	if id := a.member.ArchiveVoter(); id != "" {
		return a.get(id)
	}
	return nil
}

// learn prepares this node to use the archive voter (an object store that casts the third vote) with the given
// ID. It waits until the replicated state lists that voter. It then durably saves the voter's ID and key, and
// sets up access to the store. Each host of a two-host cluster does this before the voter is added to Raft.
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

// Run does the periodic upkeep for the archive's role as a third voter, until ctx is done. The archive can be
// added or removed as a voter at any time. Once per second, Run therefore updates Raft's connection to the
// archive and this node's voter.json file.
func (a *ArchiveVoter) Run(ctx context.Context) {
	checked := ""
	for {
		id := a.member.ArchiveVoter()
		a.Speak()
		v := a.get(id)
		// Each time the archive becomes a voter, check once that its voting state still exists in the store.
		// Retry on the next iteration if the read gives no definite answer.
		if v != nil && checked != id {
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

// maxNumberLag limits disk writes. When the archive acts as a Raft voter, each update of its state has a
// sequence number. A node saves that number in its data directory again only after it has grown by
// maxNumberLag.
const maxNumberLag = 100

// persist updates voter.json, this node's file about the archive's role as a third voter. The archive's voting
// state has a sequence number, which persist saves occasionally so that a rollback can be detected after a
// restart. persist also records whether that state has been lost. It deletes the file once the cluster has
// removed that voter.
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
	// The archive's voting state can also be lost while the archive is still being added as a voter. Do not log
	// an error in that case, because the primary logs the failed addition.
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

// lost reports whether this node cannot use the archive voter (an object store that casts the third vote) with
// the given ID. That happens if the voter's stored state was deleted or replaced, or is not in this node's
// archive.
func (a *ArchiveVoter) lost(id string) bool {
	v := a.get(id)
	return v == nil || errors.Is(v.Status().Err, archivevoter.ErrLost)
}

// Ask requests the database positions stored in the archive, the third voter of a two-host cluster. The caller
// is a candidate for primary.
//
// The request can cancel this node's earlier lease, so the node's databases must be read-only first. Ask waits
// for the caller to signal that by closing the channel. If the other host is reachable, Ask also gives it up to
// hostResponseWait to respond first, which makes the request unnecessary.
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

// hostResponseWait is how long a candidate for primary waits for a responsive host to report its database
// positions. After that, the candidate requests the positions from the archive, which is the third voter.
const hostResponseWait = 3 * time.Second

// Quiet checks the archive for signs that the other host of a two-host cluster is active. A host calls it
// before starting an election. The result is false if the other host holds the lease in the archive, if that
// host has just been elected, or if the check fails.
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

// Held returns the recent commits that a primary has stored in the archive in place of an unreachable follower.
// The result comes from this node's cache, and is nil if the cache is not from the current Raft term. Call Held
// only on the Raft leader, during its promotion or while it depends on the archive's vote.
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
	// Needed is true if this node is primary and may depend on the archive's vote to hold its lease and
	// acknowledge commits.
	Needed bool
	// Silent is how long requests to the object store have been pending or failing. It is zero if none are.
	Silent time.Duration
	// Err is the current problem with the archive's vote, if any. It can be a reason why the archive cannot
	// vote, or the error of the last request to the object store.
	Err error
}

// Status returns the current status of the archive as a Raft voter. The argument says whether this node is a
// primary that may depend on the archive's vote. It affects only [ArchiveStatus.Needed].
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

// errMoved means that this node's archive location has changed since the archive became a Raft voter. The
// voting state is still in the old location.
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

// release gives up the lease that the archive, as a Raft voter, granted to this node. It reports whether that
// is known to have succeeded. A lease that is not released eventually expires.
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
