package reconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// Archive is the node's archive in its role as the third voter of a two-host cluster. That voter has no
// process: its state is one record in the object store (package archivevoter). Implementations must be safe for
// concurrent use.
type Archive interface {
	// The Destination method returns a string that identifies the archive's location. A node compares it with the
	// saved location to detect a move. After a move, the node must not use the tie-breaking voter's state in
	// the archive, because that state may be an outdated copy.
	Destination() string
	// Open returns the object store that holds the archive voter's record. An error explains why the archive
	// cannot vote, permanently or for now.
	Open(ctx context.Context) (archivevoter.Store, error)
	// The Ready method returns nil if the archive can become the tie-breaking voter of a two-host cluster. This
	// node must be primary, and every database with commits must already be in the archive. The voter's record
	// then needs to hold only the recent commits that are not archived yet.
	Ready() error
	// The Held method returns the recent commits that are not archived yet, for the tie-breaking voter to
	// store. The argument holds the commits that this voter stores now, which the result replaces.
	//
	// No database's position may be earlier in the result than in the argument. The method must not block.
	Held(old archivevoter.Held) archivevoter.Held
	// Drop deletes the stored state of a former archive voter, the third voter of a two-host cluster. The id
	// parameter identifies that voter.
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

// ArchiveVoter is this node's handle on the archive voter, which casts the third vote in a two-host cluster.
// That voter has no process of its own. Its state is one record in the archive, which the hosts read and write
// on its behalf. An ArchiveVoter is safe for concurrent use.
type ArchiveVoter struct {
	member *member.Member
	config ArchiveConfig
	logger *slog.Logger

	// The muted flag blocks Raft's requests to the archive while a two-host cluster adds the archive as its
	// third voter. Without the archive's acknowledgement, that change needs both hosts for a quorum. This
	// ensures that both learn of the new voter.
	muted atomic.Bool

	mu sync.Mutex
	// A two-host cluster emulates a third voter, whose state is stored in the archive. This field is the client
	// for that voter. It is nil if this node knows of no such voter, or if the state is lost or in a different
	// archive. Guarded by mu.
	voter *archivevoter.Voter
	// A two-host cluster stores the state of a tie-breaking voter in the archive. The local file voter.json
	// holds that voter's ID, encryption key and location. This field caches the file. Guarded by mu.
	saved archivevoter.Saved
	// The moved flag is set if this node's configured archive differs from the one that holds the archive
	// voter's record. The node then cannot use that voter. Guarded by mu.
	moved bool
	// destination is the archive's URL when the voter field was last set. Guarded by mu.
	destination string
	// obstacle is the error that kept this primary from adding the archive as the cluster's third voter, or
	// nil. Guarded by mu.
	obstacle error
}

// OpenArchiveVoter returns an [ArchiveVoter], with which a two-host cluster simulates a third voter using an
// object in the archive. It loads that voter's ID and key from the data directory, if present.
func OpenArchiveVoter(m *member.Member, config ArchiveConfig) (*ArchiveVoter, error) {
	a := &ArchiveVoter{member: m, config: config, logger: config.Logger}
	saved, err := archivevoter.Load(config.DataDir)
	if err != nil {
		return nil, err
	}
	a.adopt(saved)
	return a, nil
}

// A two-host cluster emulates a third voter, whose state is stored in the archive. The adopt method sets
// a.voter to a client for that voter, using the given ID, key and location. It sets nil if the stored state is
// unusable, for example because the archive has moved.
func (a *ArchiveVoter) adopt(saved archivevoter.Saved) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.adoptLocked(saved)
}

// currentDestination returns the URL of this node's archive, or "" if it has none. An inherited archive can change.
func (a *ArchiveVoter) currentDestination() string {
	if a.config.Archive == nil {
		return ""
	}
	return a.config.Archive.Destination()
}

// followDestination replaces the client if this node's archive has changed.
func (a *ArchiveVoter) followDestination() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.destination != a.currentDestination() {
		a.adoptLocked(a.saved)
	}
}

func (a *ArchiveVoter) adoptLocked(saved archivevoter.Saved) {
	a.saved, a.voter, a.moved, a.destination = saved, nil, false, a.currentDestination()
	if saved.ID == "" || saved.Lost || a.destination == "" {
		return
	}
	if a.destination != saved.Destination {
		a.moved = true
		a.logger.Warn("this node now uses a different archive, which has no voter record; "+
			"a new record is created when both hosts are available",
			"voter", saved.ID, "was", saved.Destination, "is", a.destination)
		return
	}
	a.voter = archivevoter.New(archivevoter.Config{
		Store: &lazyStore{open: a.config.Archive.Open}, ID: saved.ID, Key: saved.Key, Self: a.member.Self(),
		Number: saved.Number,
		Now:    clock.Now, Fenced: a.config.Fenced, Timing: a.config.Timing.Archive,
	})
}

// get returns the client for the archive voter with the given ID. The result is nil if this node cannot use the
// record that holds the voter's state.
func (a *ArchiveVoter) get(id string) *archivevoter.Voter {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.voter == nil || a.voter.ID() != id {
		return nil
	}
	return a.voter
}

// A two-host cluster emulates a third voter, whose state is stored in the archive. The Speak method makes
// Raft's requests to that voter run as reads and writes of that state.
//
// While the cluster has such a voter, the method also keeps the election timeout long enough for the object
// store to respond.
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

// setObstacle records why this primary could not add the archive as the cluster's third voter. It logs err if
// err differs from the previous error. Pass nil to clear the error.
func (a *ArchiveVoter) setObstacle(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && (a.obstacle == nil || a.obstacle.Error() != err.Error()) {
		a.logger.Info("the archive does not vote yet", "reason", err)
	}
	a.obstacle = err
}

// A two-host cluster emulates a third voter, whose state is stored in the archive. This method returns the
// client for that voter. It returns nil if Raft currently has no such voter, or if this node cannot use the
// stored state.
func (a *ArchiveVoter) voting() *archivevoter.Voter {
	if id := a.member.ArchiveVoter(); id != "" {
		return a.get(id)
	}
	return nil
}

// A two-host cluster emulates a third voter, whose encrypted state is stored in the archive. The learn method
// waits for the encryption key to arrive through Raft, and saves the key for use after a restart.
//
// Both hosts must call this method before that voter is added to Raft.
func (a *ArchiveVoter) learn(ctx context.Context, id string) error {
	if a.currentDestination() == "" {
		return fmt.Errorf("%w: node %s has no archive that can vote; start it with the same --archive", member.ErrInvalid,
			a.config.Name)
	}
	for a.get(id) == nil {
		changed := a.member.Changed()
		if vote := a.member.State().ArchiveVoter(); vote.ID == id {
			saved := archivevoter.Saved{ID: id, Key: vote.Key, Destination: a.config.Archive.Destination()}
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

// Run keeps this node ready to use the archive as the cluster's third voter, until ctx is done. It polls every
// second, because that voter can be added or removed at any time.
func (a *ArchiveVoter) Run(ctx context.Context) {
	checked := ""
	for {
		id := a.member.ArchiveVoter()
		a.followDestination()
		a.Speak()
		v := a.get(id)
		// A two-host cluster stores the state of a third voter in the archive. Read that state once for each
		// new voter, to notice early if it was deleted or replaced (ErrLost). After any other error, retry in
		// the next iteration.
		if v != nil && checked != id {
			if _, err := v.Read(ctx); err == nil || errors.Is(err, archivevoter.ErrLost) {
				checked = id
			}
		} else if v != nil && !a.mayNeedVote() {
			recheck(ctx, v)
		}
		if err := a.persist(); err != nil {
			a.logger.Warn("cannot save the archive voter state", "error", err)
		}
		select {
		case <-coalesce.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// mayNeedVote reports whether this node leads while the other host is down. It then uses the store anyway, and a
// further request could delay it.
func (a *ArchiveVoter) mayNeedVote() bool {
	return a.member.Leader() == a.member.Self() &&
		slices.ContainsFunc(a.member.VotingHosts(), func(id string) bool { return !a.member.Alive(id) })
}

// recheckAfter is how long this node's requests to the store have failed before [recheck] adds its own.
const recheckAfter = 5 * time.Second

// recheck reads the record again if the last request has failed or was canceled. While both hosts run, neither
// sends a further request, and each would report the store as unreachable until then.
func recheck(ctx context.Context, v *archivevoter.Voter) {
	if s := v.Status(); s.Waits > recheckAfter && s.Err != nil && !errors.Is(s.Err, archivevoter.ErrLost) {
		ctx, cancel := context.WithTimeout(ctx, v.Timing().Request)
		defer cancel()
		_, _ = v.Read(ctx) // Status reports the result
	}
}

// The archive voter's record has a sequence number, which each write increments. Each node saves that number to
// disk, so that even after a restart it notices if the record reverts to an older version. To limit disk
// writes, a saved number is not updated until it is maxNumberLag behind.
const maxNumberLag = 100

// A two-host cluster stores the state of a third voter in the archive. The persist method saves a recent
// sequence number of that state to the local file voter.json. A restarted node can then detect that the state
// was deleted or rolled back.
//
// The method deletes the file once the cluster has removed that voter.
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
	// Log an error if the archive has lost the state of the cluster's tie-breaking voter. Skip the message if
	// that voter is not in Raft yet, because the primary already reports a failed attempt to add it.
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

// The lost method reports whether this node cannot use the archive voter with the given ID. For example, the
// record that holds the voter's state was deleted, or this node is configured with a different archive.
func (a *ArchiveVoter) lost(id string) bool {
	v := a.get(id)
	return v == nil || errors.Is(v.Status().Err, archivevoter.ErrLost)
}

// The Ask method requests the archive's tie-breaking vote for this node, a candidate for primary in a two-host
// cluster. The answer gives each database's latest position among the commits that this voter stores.
//
// A previous primary, possibly this node, may have stored its lease in the archive. A successful request erases
// that lease, so the local databases must be read-only first. Ask waits for the caller to signal this by
// closing the channel argument.
//
// If the other host is reachable, Ask also waits up to hostResponseWait, because that host's vote makes the
// request unnecessary.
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

// In a two-host cluster, a candidate for primary needs a second vote, from either the other host or the
// archive. While the other host is reachable, the candidate waits up to hostResponseWait for that host's vote
// before it asks the archive.
const hostResponseWait = 3 * time.Second

// The Quiet method reports whether the archive has no objection to an election in a two-host cluster. It reads
// the leases and votes that both hosts record there. It returns false if the other host may hold the lease, if
// that host has just won an election, or if the read fails.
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

// A two-host cluster emulates a third voter in the archive, and stores recent commits there. The Held method
// returns a cached copy of those commits, or nil if the cache is not from the current Raft term.
//
// Call it only on the Raft leader, during promotion or while the leader needs the third voter for a quorum.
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
	// The Needed field is true if this node is primary and might be renewing its lease through the archive
	// instead of through the other host.
	Needed bool
	// Silent is how long requests to the object store have been pending or failing. It is zero if none are.
	Silent time.Duration
	// Err explains why the archive is not working as a tie-breaking voter, for example because the last request
	// to the object store failed. It is nil if no problem is known.
	Err error
}

// Status reports on the archive voter, which casts the third vote in a two-host cluster. Pass true if this node
// is primary and might be renewing its own lease through that voter. The argument affects only
// [ArchiveStatus.Needed].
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

// A two-host cluster stores the state of a tie-breaking voter in its archive. errMoved means that this node has
// since been configured with a different archive, and cannot use that state.
var errMoved = fmt.Errorf("%w: this node's archive has changed since the archive became a voter", archivevoter.ErrLost)

// lazyStore is a store that is opened on first use.
type lazyStore struct {
	open func(context.Context) (archivevoter.Store, error)

	mu    vtime.Mutex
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

// The release method erases the lease that this node stored in the archive as primary of a two-host cluster. It
// returns true on success. After a failure, the lease eventually expires anyway.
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
