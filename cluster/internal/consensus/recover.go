package consensus

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// logFile is the name of the Raft log in its directory.
const logFile = "raft.db"

// lockTimeout makes opening a locked log fail instead of hang. The lock on the data directory already keeps other
// processes away from that file.
const lockTimeout = 5 * time.Second

// openStore checks and opens the Raft log in dir. It creates the log, unless needsLog is set.
func openStore(dir string, needsLog bool) (store *raftboltdb.BoltStore, err error) {
	path := filepath.Join(dir, logFile)
	err = catchDamage(path, func() (err error) {
		if err := checkFile(path, needsLog); err != nil {
			return err
		}
		// Rebuild the free list at startup instead of writing it with every commit.
		options := &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
		if store, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options}); err != nil {
			return err
		}
		return checkEntries(dir, path, store)
	})
	if err == nil && !needsLog { // a new file must be durable before the node records its membership
		err = durable.SyncDir(dir)
	}
	if err == nil {
		return store, nil
	}
	if store != nil {
		err = errors.Join(err, store.Close())
	}
	return nil, fmt.Errorf("open log: %w", err)
}

// Read loads the snapshot and all log entries of a stopped node, committed or not, into machine. It returns
// the newest configuration.
func Read(dir string, machine Machine, logger *slog.Logger) (members []Member, err error) {
	store, err := openStore(dir, true)
	if err != nil {
		return nil, fmt.Errorf("read raft: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var configuration raft.Configuration
	index, err := readSnapshot(dir, machine, &configuration, logger)
	if err != nil {
		return nil, fmt.Errorf("read raft: %w", err)
	}
	last, err := store.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read raft: %w", err)
	}
	for index++; index <= last; index++ {
		var entry raft.Log
		if err := store.GetLog(index, &entry); err != nil {
			return nil, fmt.Errorf("read raft: entry %d: %w", index, err)
		}
		switch entry.Type {
		case raft.LogCommand:
			machine.Apply(index, entry.Data)
		case raft.LogConfiguration:
			configuration = raft.DecodeConfiguration(entry.Data)
		}
	}
	return membersOf(configuration), nil
}

// readSnapshot restores the newest snapshot, if there is one, and returns its
// index.
func readSnapshot(dir string, machine Machine, configuration *raft.Configuration, logger *slog.Logger) (uint64, error) {
	snapshots, err := openSnapshots(dir, newLogger(logger))
	if err != nil {
		return 0, err
	}
	all, err := snapshots.List()
	if err != nil || len(all) == 0 {
		return 0, err
	}
	meta, content, err := snapshots.Open(all[0].ID)
	if err != nil {
		return 0, err
	}
	if err := (&fsm{machine: machine}).Restore(content); err != nil {
		return 0, err
	}
	*configuration = meta.Configuration
	return meta.Index, nil
}

// Recover rewrites a stopped node's Raft state so that the node is the only member. It contacts no other node.
// The entire local log counts as committed, and entries that only other nodes have are lost.
//
// Recover replays the log into the given state machine, and saves that machine's snapshot as the node's new
// state. The result is durable on return. If a crash interrupts Recover, it is safe to run it again.
func Recover(dir string, self Member, machine Machine, logger *slog.Logger) (err error) {
	store, err := openStore(dir, true)
	if err != nil {
		return fmt.Errorf("recover raft: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	log := newLogger(logger)
	snapshots, err := openSnapshots(dir, log)
	if err != nil {
		return fmt.Errorf("recover raft: %w", err)
	}
	options := raft.DefaultConfig()
	options.LocalID, options.Logger, options.NoLegacyTelemetry = raft.ServerID(self.ID), log, true
	// RecoverCluster needs a transport only to encode the address.
	_, transport := raft.NewInmemTransport(raft.ServerAddress(self.Address))
	alone := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Address),
	}}}
	if err := raft.RecoverCluster(options, &fsm{machine: machine}, store, store, snapshots, transport, alone); err != nil {
		return fmt.Errorf("recover raft: %w", err)
	}
	if err := skipAhead(dir, store, snapshots, transport); err != nil {
		return fmt.Errorf("recover raft: discard the old log: %w", err)
	}
	return nil
}

// recoveryGap is how far [Recover] advances the Raft log index and the term. It is meant to exceed any progress
// that the other nodes have made without the recovered node.
const recoveryGap = 1 << 20

// skipAhead is the last step of [Recover], which forces this node to be the cluster's only member. It copies
// the newest snapshot to a much higher index and term, and raises this node's term to match.
//
// The former members may return with logs that differ from this node's. Raft assumes that entries with the same
// index and term are identical, so it could mistake such a log for an up-to-date one. After the jump those logs
// are clearly behind, and this node, as leader, replaces them with the snapshot.
func skipAhead(dir string, store *raftboltdb.BoltStore, snapshots *snapshotStore,
	transport raft.Transport) (err error) {
	all, err := snapshots.List()
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("there is no snapshot")
	}
	ballots, err := openBallots(dir, store)
	if err != nil {
		return err
	}
	meta, content, err := snapshots.Open(all[0].ID)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, content.Close()) }()
	// Jump to a much higher term, so that the former members' logs are clearly behind. Store the term before
	// writing the snapshot: even after a crash, a node's term must not be lower than its snapshot's.
	term := max(meta.Term, ballots.current.Term) + recoveryGap
	if err := store.SetUint64([]byte(keyTerm), term); err != nil {
		return err
	}
	sink, err := snapshots.Create(meta.Version, meta.Index+recoveryGap, term, meta.Configuration, meta.ConfigurationIndex,
		transport)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, content); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
