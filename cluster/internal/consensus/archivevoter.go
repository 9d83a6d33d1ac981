package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// archiveVoter emulates a third Raft peer for a two-host cluster, by turning Raft's RPCs into reads and writes
// of an object in the archive.
//
// The peer is only a fallback. While the other host works normally, replication requests to the peer block. If
// they failed instead, Raft would back off and be slow to use the peer in an outage.
type archiveVoter struct {
	c         *Consensus
	transport *peerTransport
	voter     atomic.Pointer[archivevoter.Voter] // nil while this node has no access to the archive voter
	closed    <-chan struct{}
	// This channel wakes catchUpLoop when the archive denies this node a vote because this node's Raft log is
	// outdated. The value sent is the term of that election.
	behind  chan uint64
	contact archiveContact

	mu           sync.Mutex
	snapshot     *archivevoter.Snapshot // cached newest snapshot; guarded by mu
	snapshotID   string                 // ID of the cached snapshot; guarded by mu
	snapshotting atomic.Bool            // a snapshot is in progress
}

var (
	errNotNeeded = errors.New("the archive's vote is not needed because another host responds or this node is no longer the " +
		"leader")
	errNoVoter = errors.New("this node cannot request the archive's vote now")
)

const (
	// stallTimeout is how long a Raft entry may stay uncommitted before the leader of a two-host cluster turns
	// to the third voter, the archive. This handles a follower that responds to heartbeats but cannot store
	// entries, for example because its disk is full.
	stallTimeout = time.Second
	// When the archive acts as a Raft voter, a heartbeat to it costs an object store request. heartbeatCacheTTL
	// is how long heartbeats succeed without a request, once the leader has confirmed that it was the last
	// writer.
	//
	// While the primary renews its lease through the archive, the limit is the lease duration minus its safety
	// margin.
	heartbeatCacheTTL = 2 * time.Second
	// When the archive acts as a Raft voter, the leader writes its log there. A new leader appends a no-op
	// entry, usually followed at once by its request to become primary. candidacyDelay is how long to wait for
	// that second entry, so that one write can store both.
	candidacyDelay = 20 * time.Millisecond
	// snapshotThreshold is the number of Raft log entries above which the leader takes a new Raft snapshot. It
	// applies when the archive acts as a Raft voter. That voter's log is rewritten whole on each write, so the
	// log must stay short.
	snapshotThreshold = 256
	// archiveTimeout limits calls to the archive voter, because Raft's RPCs carry no context.
	archiveTimeout = 30 * time.Second
)

// The Speak method sets the client through which Raft reaches the archive voter, the third peer of a two-host
// cluster. Pass nil if this node has no access to that peer.
func (c *Consensus) Speak(v *archivevoter.Voter) { c.archive.voter.Store(v) }

// Silence returns the time since this node last had responses from enough voting hosts for a quorum without the
// archive, or since startup if it never had. If this node is the only voting host, Silence returns the maximum duration.
func (c *Consensus) Silence() time.Duration {
	var silences []time.Duration
	voters := c.Voters()
	for _, id := range voters {
		if id != c.config.Mux.NodeID() && !archivevoter.Is(id) {
			silences = append(silences, c.transport.silence(raft.ServerID(id)))
		}
	}
	if needed := len(voters) / 2; needed > 0 && needed <= len(silences) {
		slices.Sort(silences)
		return silences[needed-1]
	}
	return 1<<63 - 1
}

// leads reports whether this node is the Raft leader in the given term.
func (a *archiveVoter) leads(term uint64) bool {
	r := a.c.ready.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// A two-host cluster uses the archive as a fallback third voter. The await method blocks until this leader
// needs that voter, and then returns its client. Any of these cases ends the wait:
//   - Too few voting hosts respond.
//   - The primary already relies on the archive voter for its lease.
//   - A log entry stays uncommitted for stallTimeout.
//   - The other host is about to lose its vote.
//
// The method returns errNotNeeded if this node stops being leader of the given term, or if the voter is
// removed.
func (a *archiveVoter) await(id raft.ServerID, term uint64) (*archivevoter.Voter, error) {
	var since time.Time // when an uncommitted entry was first seen
	for a.leads(term) {
		if _, member := a.c.member(id); !member {
			return nil, errNotNeeded
		}
		r := a.c.ready.Load()
		if r.CommitIndex() == r.LastIndex() {
			since = time.Time{}
		} else if since.IsZero() {
			since = time.Now()
		}
		silent, limit := a.c.Silence(), a.c.timing().Silence
		stalled := !since.IsZero() && time.Since(since) > stallTimeout
		if v := a.voter.Load(); v != nil && v.ID() == string(id) {
			if silent >= limit || stalled || v.Claims() || a.contact.wanted.Load() > 0 {
				return v, nil
			}
		}
		select {
		case <-time.After(max(limit-silent, limit/8)):
		case <-a.closed:
			return nil, ErrClosed
		}
	}
	return nil, errNotNeeded
}

// The append method handles an AppendEntries request to the archive voter, by copying the leader's Raft log to
// object storage. The archive voter is only a fallback for the cluster's other host, so the method blocks while
// that host works normally; see await.
func (a *archiveVoter) append(id raft.ServerID, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	v, err := a.await(id, req.Term)
	if err != nil {
		return err
	}
	if isHeartbeat(req) && a.recentlyAcked(v, req.Term) {
		*resp = raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, Success: true}
		return nil
	}
	upTo := req.PrevLogEntry + uint64(len(req.Entries))
	if n := len(req.Entries); n > 0 && req.Entries[n-1].Type == raft.LogNoop {
		// A new leader appends a no-op entry, usually followed immediately by its request to become primary.
		// Wait briefly for that second entry, so that one slow write to the archive voter can store both.
		a.awaitEntry(upTo, candidacyDelay)
	}
	ctx, cancel := a.context()
	defer cancel()
	record, err := v.Write(ctx, req.Term, a.c.Disk(req.Term), func(r *archivevoter.Record) bool {
		last, _ := r.Raft.Last()
		return last >= upTo && (len(req.Entries) > 0 || a.recentlyAcked(v, req.Term))
	})
	if err != nil {
		return err
	}
	last, _ := record.Raft.Last()
	*resp = raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: record.Raft.Term, LastLog: last,
		Success: record.Raft.Term == req.Term && last >= upTo}
	if len(req.Entries) == 0 && !isHeartbeat(req) {
		// An idle Raft leader keeps sending empty requests like this one, each soon after the previous one
		// returns. Pause to make them less frequent, but stop pausing if a new entry arrives.
		a.awaitEntry(upTo, a.transport.idleInterval)
	}
	return nil
}

// awaitEntry waits for the log to change, but no longer than atMost. It returns immediately if the log
// already extends beyond the given index.
func (a *archiveVoter) awaitEntry(after uint64, atMost time.Duration) {
	logChanged := a.transport.logChanged.Next()
	if last, err := a.c.log.LastIndex(); err == nil && last > after {
		return
	}
	select {
	case <-logChanged:
	case <-time.After(atMost):
	case <-a.closed:
	}
}

// recentlyAcked reports whether a Raft heartbeat to the archive voter may succeed without a request to the
// object store. It returns true in two cases:
//   - This host recently confirmed that no other leader has written the voter's state.
//   - The store is slow or failing, but has been so for less than stallTimeout.
//
// A wrongly successful heartbeat is safe: it only delays the leader in stepping down.
func (a *archiveVoter) recentlyAcked(v *archivevoter.Voter, term uint64) bool {
	within := heartbeatCacheTTL
	if v.Claims() {
		within = v.Timing().Lease - v.Timing().Margin
	}
	if ago, ok := v.Agreed(term); ok && ago < within {
		return true
	}
	waits := v.Status().Waits
	return waits != 0 && waits < stallTimeout
}

// context returns a context that is canceled after archiveTimeout or when Raft is closed.
func (a *archiveVoter) context() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), archiveTimeout)
	go func() {
		select {
		case <-a.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// The Disk method returns a function that reads this node's Raft snapshot and log from disk, for copying to the
// archive. The function fails unless this node is the leader of the given term both before and after reading. A
// leader never overwrites its entries, so the result is consistent.
func (c *Consensus) Disk(term uint64) archivevoter.Log {
	return func(archivevoter.Raft) (archivevoter.Raft, error) {
		a := c.archive
		next := archivevoter.Raft{Term: term}
		if !a.leads(term) {
			return next, ErrNotLeader
		}
		snapshot, err := a.newestSnapshot()
		if err != nil {
			return next, fmt.Errorf("read cluster state snapshot: %w", err)
		}
		next.Snapshot = snapshot
		first, err := c.log.FirstIndex()
		if err != nil {
			return next, err
		}
		if snapshot != nil {
			first = snapshot.Index + 1
		}
		last := c.raft.LastIndex()
		for i := first; i <= last; i++ {
			var entry raft.Log
			if err := c.log.GetLog(i, &entry); err != nil {
				return next, fmt.Errorf("read entry %d of the Raft log: %w", i, err)
			}
			next.Entries = append(next.Entries, archivevoter.Entry{Index: entry.Index, Term: entry.Term, Type: uint8(entry.Type),
				Data: entry.Data})
		}
		next.Commit = min(c.raft.CommitIndex(), last)
		if !a.leads(term) {
			return next, ErrNotLeader
		}
		if len(next.Entries) > snapshotThreshold && a.snapshotting.CompareAndSwap(false, true) {
			go func() { // exits at the latest when Raft shuts down
				defer a.snapshotting.Store(false)
				// Ignore the error. If the snapshot fails, the log stays long, so the next call tries again.
				_ = c.outcome(c.raft.Snapshot())
			}()
		}
		return next, nil
	}
}

// newestSnapshot returns the newest snapshot, or nil if there is none.
func (a *archiveVoter) newestSnapshot() (_ *archivevoter.Snapshot, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all, err := a.c.snapshots.List()
	if err != nil || len(all) == 0 || all[0].ID == a.snapshotID {
		return a.snapshot, err
	}
	meta, content, err := a.c.snapshots.Open(all[0].ID)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, content.Close()) }()
	text, err := io.ReadAll(io.LimitReader(content, maxSnapshot))
	if err != nil {
		return nil, err
	}
	a.snapshotID = meta.ID
	a.snapshot = &archivevoter.Snapshot{
		Index: meta.Index, Term: meta.Term, Version: int(meta.Version), State: text,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfiguredAt: meta.ConfigurationIndex,
	}
	return a.snapshot, nil
}
