package consensus

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// Consensus is this node's Raft instance. It is safe for concurrent use.
type Consensus struct {
	config Config
	raft   *raft.Raft
	// The ready field holds the same pointer as the raft field, and is nil during startup. Raft's goroutines
	// can call into this package before raft.NewRaft has returned. Such calls must load this field, because
	// reading c.raft would race with its assignment.
	ready      atomic.Pointer[raft.Raft]
	voterCache atomic.Pointer[voterCache] // cached result of the Voters method
	store      *raftboltdb.BoltStore
	resident   *residentLog
	ballots    *ballots
	stream     *streamLayer
	addresses  *addresses
	transport  *peerTransport
	rejected   rejectedPreVotes
	leadership leadership
	fsm        fsm
	log        raft.LogStore
	snapshots  *snapshotStore
	archive    *archiveVoter
	hasState   bool
	timers     timers

	closed       chan struct{} // closed by Close
	once         sync.Once
	wg           sync.WaitGroup        // background goroutines
	leaderCh     chan bool             // receives every gain or loss of this node's leadership
	observations chan raft.Observation // receives observations of leader changes

	transferMu vtime.Mutex // held during a leadership transfer
	proposalMu vtime.Mutex // read-locked by each proposal; write-locked during a leadership transfer
}

// Open starts Raft with the state in config.Dir. A new node belongs to no cluster until it is bootstrapped
// or a leader adds it.
func Open(config Config) (_ *Consensus, err error) {
	config, err = config.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	if err := durable.MkdirAll(config.Dir); err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	c := &Consensus{
		config:       config,
		closed:       make(chan struct{}),
		leaderCh:     make(chan bool),
		observations: make(chan raft.Observation, 16),
	}
	if c.store, err = openStore(config.Dir, config.NeedsLog); err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	c.resident = &residentLog{LogStore: c.store, path: filepath.Join(config.Dir, logFile)}
	if err := c.start(); err != nil {
		c.resident.close()
		return nil, fmt.Errorf("open raft: %w", errors.Join(err, c.store.Close()))
	}
	return c, nil
}

// start builds the stores and the transport and starts Raft. On error it stops everything that it started.
func (c *Consensus) start() error {
	logger := newLogger(c.config.Logger)
	snapshots, err := openSnapshots(c.config.Dir, logger)
	if err != nil {
		return fmt.Errorf("open snapshots: %w", err)
	}
	log := reservedLog{c.resident, c.resident.path}
	if err := reserve(log.path); err != nil {
		c.config.Logger.Debug("reserve disk space for the Raft log", "error", err)
	}
	cache, err := raft.NewLogCache(256, notifyingLog{log, &c.fsm.logChanged})
	if err != nil {
		return err
	}
	if c.ballots, err = openBallots(c.config.Dir, c.store); err != nil {
		return err
	}
	if err := c.readState(cache, snapshots); err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	c.log, c.snapshots = cache, snapshots
	started := make(chan struct{})
	defer close(started)
	c.stream = &streamLayer{
		Listener: c.config.Mux.Listener(Protocol), mux: c.config.Mux, peerTimeout: c.config.Timing.Network,
		refuse: c.refuses, started: started, ready: c.config.Ready, closed: make(chan struct{}), extra: c.DiskAllowance,
	}
	c.addresses = &addresses{config: c.config, fallback: c.configuredAddress}
	c.transport = newPeerTransport(c.member, c.config.Timing.Heartbeat/2, &c.fsm.logChanged, c.closed,
		raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: c.addresses,
			Stream:                c.stream,
			MaxPool:               pooledPerPeer,
			Timeout:               c.config.Timing.Network,
			Logger:                logger,
		}))
	c.archive = &archiveVoter{c: c, transport: c.transport, closed: c.closed, behind: make(chan uint64, 1)}
	c.transport.archive, c.transport.holdRejection = c.archive, c.holdRejection
	options := c.options()
	options.Logger = logger
	c.wg.Go(c.watch)
	c.wg.Go(func() { c.transport.heartbeats.forward(c.transport.NetworkTransport.Consumer(), c.matchSnapshot) })
	stable := &retryingStableStore{StableStore: c.ballots, logger: c.config.Logger, closed: c.closed}
	c.fsm.machine = c.config.Machine
	c.raft, err = raft.NewRaft(options, &c.fsm, cache, stable, snapshots, c.transport)
	if err != nil {
		close(c.closed)
		c.wg.Wait()
		return errors.Join(err, c.transport.Close())
	}
	c.ready.Store(c.raft)
	c.wg.Go(c.archive.catchUpLoop)
	// The observer is never deregistered, because deregistering could hang. It needs a lock that Raft holds
	// while calling heartbeatRouter.observe, and that call can block.
	c.raft.RegisterObserver(raft.NewObserver(c.observations, false, func(o *raft.Observation) bool {
		c.transport.heartbeats.observe(o)
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	c.transport.heartbeats.raft.Store(c.raft)
	return nil
}

// The refuses method reports whether to reject a node's connections. Members of Raft's newest configuration are
// always accepted. For other nodes, Config.Refuse decides.
//
// That callback relies on applied Raft entries, which lag after a restart. If it also judged members, it could
// reject the leader, and this node would never catch up.
func (c *Consensus) refuses(id string) bool {
	_, member := c.member(raft.ServerID(id))
	return !member && c.config.Refuse(id)
}

func (c *Consensus) options() *raft.Config {
	o := raft.DefaultConfig()
	o.LocalID = raft.ServerID(c.config.Mux.NodeID())
	o.HeartbeatTimeout = c.config.Timing.Heartbeat
	o.ElectionTimeout = c.config.Timing.Election
	o.LeaderLeaseTimeout = c.config.Timing.LeaderLease
	o.CommitTimeout = c.config.Timing.Commit
	o.ShutdownOnRemove = false
	o.NotifyCh = c.leaderCh
	// The replicated state is small, so it is cheap to take snapshots often and keep the log short.
	o.SnapshotThreshold = 2048
	o.TrailingLogs = 2048
	o.NoLegacyTelemetry = true
	return o
}

// watch runs until Close. It updates c.leadership, and wakes its waiters, whenever Raft reports a change of
// leader.
func (c *Consensus) watch() {
	for {
		select {
		case leads := <-c.leaderCh:
			ctx := c.leadership.set(leads)
			if leads {
				c.transport.setLeading(ctx)
			}
		case <-c.observations:
			c.leadership.changed.Notify()
		case <-c.closed:
			c.leadership.set(false)
			return
		}
	}
}

// readState sets c.hasState to whether the stores contain Raft state, which means that this node has been a
// cluster member.
func (c *Consensus) readState(log raft.LogStore, snapshots raft.SnapshotStore) error {
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	all, err := snapshots.List()
	if err != nil {
		return err
	}
	if last == 0 && len(all) == 0 {
		c.ballots.forgetBootstrap()
	}
	c.hasState, err = raft.HasExistingState(log, c.ballots, snapshots)
	return err
}

// HasState reports whether the directory contained Raft state when it was opened, meaning that this node
// has been a cluster member.
func (c *Consensus) HasState() bool { return c.hasState }

// Bootstrap creates a single-node cluster. It fails if this node has already been a cluster member
// ([Consensus.HasState]).
func (c *Consensus) Bootstrap(ctx context.Context) error {
	configuration := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter,
		ID:       raft.ServerID(c.config.Mux.NodeID()),
		Address:  raft.ServerAddress(c.config.Advertise),
	}}}
	err := c.await(ctx, func() error { return c.outcome(c.raft.BootstrapCluster(configuration)) })
	if err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return nil
}

// Close stops Raft immediately without notifying the other nodes. Committed entries are already durable.
func (c *Consensus) Close() error {
	var err error
	c.once.Do(func() {
		c.fsm.logChanged.Notify()
		// Close the transport first so that pending requests do not delay the shutdown.
		err = c.transport.Close()
		c.transport.CloseStreams()
		shutdown := c.raft.Shutdown()
		// Stop the background goroutines only after the shutdown has begun. Before that, Raft could block
		// sending to leaderCh with no goroutine left to receive.
		close(c.closed)
		c.wg.Wait()
		err = errors.Join(err, shutdown.Error(), c.store.Close())
		c.resident.close()
	})
	if err != nil {
		return fmt.Errorf("close raft: %w", err)
	}
	return nil
}
