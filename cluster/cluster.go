package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/internal/adaptive"
	"github.com/lsnode/lsnode/cluster/internal/joining"
	"github.com/lsnode/lsnode/cluster/internal/reconfig"
	"github.com/lsnode/lsnode/cluster/internal/rotation"
	"github.com/lsnode/lsnode/cluster/internal/succession"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
)

// Cluster is this node's membership in a cluster. Call [Open] first. A new node must then call either Bootstrap
// or Join, and can use [Cluster.ElectBootstrapper] to choose between them. Then call Run, and finally Close. Call each of
// these methods once. The other methods are safe for concurrent use.
type Cluster struct {
	config Config
	opened time.Time
	logger *slog.Logger
	lock   *identity.Lock
	// identity holds the node ID and cluster ID that are stored in the data directory. It needs no lock,
	// because only the goroutine that sets up the Cluster uses it.
	identity *identity.Identity

	rejoinPeers []string // addresses to rejoin through if "lsnode recover" excluded this node; otherwise nil
	contacts    *succession.Contacts
	presence    promote.Presence
	// handOvers holds, by node ID, this node's last attempt to make that node primary by transferring Raft
	// leadership. Only Run's goroutine uses it.
	handOvers map[string]handOver
	setbacks  setbacks // only Run's goroutine uses it
	// resignations counts short terms that ended with an error. Only Run's goroutine writes it, under mu.
	resignations setbacks
	delayed      delays
	returning    atomic.Bool    // this node has asked the voters to wait for its restart
	releases     sync.WaitGroup // requests that erase a past term's lease from the archive

	// Open sets these fields after reading the data directory. They do not change afterwards.
	*member.Member                // connections, Raft and the replicated state
	Keys           *rotation.Keys // the cluster's shared secret tokens and their rotation
	bootstrapVote  *bootstrapvote.Vote
	joining        *joining.Joining
	voter          *leasing.Voter
	archive        *reconfig.ArchiveVoter
	succession     *succession.Succession
	adaptive       *adaptive.Controller

	mu      sync.Mutex
	role    Role     // guarded by mu
	epoch   uint64   // of the last role that had one; guarded by mu
	data    Data     // the argument of Run, nil when Run is not active; guarded by mu
	current *primary // set while Data.RunPrimary runs; guarded by mu
	// The awaited field is non-nil while this node's election is waiting for a response from the previous
	// primary, which may have newer commits. Guarded by mu.
	awaited *lastPrimaryWait
	failure failedCandidacy // guarded by mu
	// removalAt is when this node, as a Raft leader that is not primary, last received a request to remove a member.
	// Guarded by mu.
	removalAt time.Time
	// epochFloor is the epoch that this node's next attempt to become primary must exceed. It rises when a
	// voter rejects an attempt because the voter has already seen a higher epoch. Guarded by mu.
	epochFloor uint64
	// announced is the newest request of a stopping primary, and announcedAt its time of receipt. Guarded by mu.
	announced   returnRequest
	announcedAt time.Time
}

// Open locks the data directory and returns this node's Cluster. If another process holds the lock, the error
// identifies that process. If the directory already belongs to a cluster, Open starts communicating with the
// other members. Otherwise [Cluster.Fresh] is true, and the caller must call Bootstrap or Join before Run.
func Open(ctx context.Context, config Config) (_ *Cluster, err error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	c := &Cluster{
		config: config, opened: time.Now(), logger: config.Logger, role: RoleFenced, contacts: succession.NewContacts(),
		handOvers: map[string]handOver{},
	}
	if c.lock, err = identity.Acquire(config.DataDir, "lsnode "+config.Name); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if c.identity, err = identity.Load(config.DataDir); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	if c.rejoinPeers, err = joining.BeginRejoin(config.DataDir, c.identity, config.Peers); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	c.Member = member.New(member.Config{
		DataDir: config.DataDir, Name: config.Name, Listen: config.Listen, Advertise: config.Advertise,
		HTTPAddr: config.HTTPAddr, Version: config.Version, NeedsLog: c.identity.Cluster() != "" && !config.Nonvoter,
		Peers: config.Peers, Resolver: config.Resolver, Timing: config.Timing, Logger: config.Logger,
	}, c.identity.Node(), c.identity.Cluster())
	c.presence.Node = c.Self()
	c.Keys = rotation.New(c.Member, rotation.Config{
		DataDir: config.DataDir, Token: config.Token, Rekeyed: config.Rekeyed, CloseIdle: config.CloseIdle,
		Restartable: config.Restartable, PreferToken: config.Ephemeral, Logger: config.Logger,
	})
	c.bootstrapVote = bootstrapvote.New(c.Member, bootstrapvote.Config{DataDir: config.DataDir, Resolver: config.Resolver,
		Timing: config.Timing, Logger: config.Logger})
	if err := c.resolveWitness(); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	if err := c.openVoter(); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	c.archive, err = reconfig.OpenArchiveVoter(c.Member, reconfig.ArchiveConfig{
		DataDir: config.DataDir, Name: config.Name, Archive: config.Archive, Fenced: c.voter.FencedUpTo,
		Timing: config.Timing, Logger: config.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	c.succession = succession.New(c.Member, succession.Config{
		Timing: config.Timing, Priority: config.Priority, Abstains: c.abstains, Archive: c.archive, Logger: config.Logger,
		Full: c.diskFull, CannotArchive: c.cannotArchive,
	})
	c.joining = joining.New(c.Member, joining.Config{
		DataDir: config.DataDir, Peers: config.Peers, Node: c.nodeRecord(), Identity: c.identity, Keys: c.Keys, Promised: c.voter.Promised,
		Opened: c.opened, Primaries: primaries{c}, ArchivedRecovery: config.ArchivedRecovery,
		Timing: config.Timing, Resolver: config.Resolver, Logger: config.Logger,
	})
	if !c.Fresh() {
		if err := c.start(ctx, false); err != nil {
			return nil, fmt.Errorf("open cluster: %w", err)
		}
	}
	return c, nil
}

// start loads the cluster token, opens the port and starts serving RPCs. It generates a missing token only if
// the create argument is true.
func (c *Cluster) start(ctx context.Context, create bool) error {
	if c.Raft != nil {
		return nil // already started by an earlier call
	}
	keys, err := c.Keys.Load(create)
	if errors.Is(err, fs.ErrExist) {
		return c.joining.ExplainToken(err)
	} else if err != nil {
		return err
	}
	if err := c.Start(ctx, keys, c.joining.MayVote()); err != nil {
		return err
	}
	c.archive.Speak()
	if err := c.voter.StoreRecord(c.Timing().Lease); err != nil { // Only log a failure, because Run retries the write.
		c.logger.Warn("record the configured lease", "error", err)
	}
	c.registerHandlers()
	c.Serve()
	if c.Fresh() {
		// The Greet call below keeps a member from voting while another process uses its ID. This node is not a
		// member of any cluster yet, so skip that check and lift the block on voting.
		c.joining.TakePart()
		return nil
	}
	if c.joining.Greet(ctx); c.Removal() != nil {
		return nil // this node cannot continue as a member; Run returns the reason
	}
	c.joining.TakePart()
	return c.OpenGossip(ctx)
}

// Close closes all connections immediately, without notifying the other nodes, and unlocks the data
// directory. Run must have returned.
func (c *Cluster) Close() error {
	var errs []error
	if c.Member != nil {
		errs = append(errs, c.Member.Close())
	}
	if c.lock != nil {
		errs = append(errs, c.lock.Release())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close cluster: %w", err)
	}
	return nil
}

// Role returns this node's current role.
func (c *Cluster) Role() Role {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.role
}

// Promised returns the lowest epoch from which this node may still accept or acknowledge commits. The node
// raises this limit during an election, to shut out earlier primaries. The limit survives a restart.
func (c *Cluster) Promised() uint64 { return c.voter.Promised() }

// Heard records that the primary with the given ID was just heard from.
func (c *Cluster) Heard(node string) { c.contacts.Hear(node, time.Now()) }

// Hears reports whether the primary with the given ID was heard from within the given duration.
func (c *Cluster) Hears(node string, within time.Duration) bool {
	return time.Since(c.contacts.Last(node)) < within
}

func (c *Cluster) setData(data Data) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.data = data
}

func (c *Cluster) currentData() Data {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.data
}

// abstains reports whether this node declines promotion for now, either because [Data.NoPromote] returns
// true or because Run is not active.
func (c *Cluster) abstains() bool {
	data := c.currentData()
	return data == nil || data.NoPromote()
}

// diskFull reports whether a disk of this node is known to be full.
func (c *Cluster) diskFull() bool {
	data := c.currentData()
	return data != nil && data.DiskFull()
}

func (c *Cluster) setTerm(t *primary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current = t
}

// currentTerm returns the state of this node's term as primary, or ErrNoPrimary if this node is not primary.
func (c *Cluster) currentTerm() (*primary, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		return nil, member.ErrNoPrimary
	}
	return c.current, nil
}

// setRole sets this node's role and announces it by gossip. If the role has changed or is RoleFollower, setRole
// also logs it and calls Config.Observe. A follower is reported every time because it may now follow a
// different primary.
func (c *Cluster) setRole(role Role, epoch uint64, reason string) {
	c.mu.Lock()
	old := c.role
	// A node that has lost its primary announces its last epoch, because the others take epoch 0 for a start.
	announced := cmp.Or(epoch, c.epoch)
	c.role, c.epoch = role, announced
	c.mu.Unlock()
	// Log and report the follower role even if it is unchanged, because the node may now follow a different
	// primary.
	if role != old || role == RoleFollower {
		c.logger.Info("role", "role", role, "was", old, "epoch", epoch, "reason", reason)
		if c.config.Observe != nil {
			c.config.Observe(RoleChange{Role: role, Was: old, Epoch: epoch, Reason: reason})
		}
	}
	c.AnnounceRole(string(role), announced)
	c.Notify()
}

// floor returns the epoch that this node's next attempt to become primary must exceed.
func (c *Cluster) floor() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.epochFloor, c.voter.Promised())
}

func (c *Cluster) raiseFloor(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.epochFloor = max(c.epochFloor, epoch)
}

// nodeRecord returns this node's entry for the replicated state, without its address.
func (c *Cluster) nodeRecord() state.Node {
	return state.Node{
		ID: c.Self(), Name: c.config.Name, HTTP: c.config.HTTPAddr,
		Nonvoter: c.config.Nonvoter, Priority: c.config.Priority, NoPromote: c.config.NoPromote || c.config.Witness,
		Witness: c.config.Witness, Ephemeral: c.config.Ephemeral,
	}
}
