package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// archiveVoter lets this node speak for the archive voter (package archivevoter): Raft's
// transport sends there what is for it, and all above stays as it is. While another host
// answers nobody asks the voter: then a request waits, since after an error Raft would
// try ever more seldom.
type archiveVoter struct {
	c         *Consensus
	transport *patientTransport
	voter     atomic.Pointer[archivevoter.Voter] // nil: this node can't speak for it now
	closed    <-chan struct{}
	behind    chan uint64 // it has entries that this node lacks, as seen in a term

	mu       sync.Mutex
	snapshot *archivevoter.Snapshot // guarded by mu; read last
	name     string                 // guarded by mu; of the snapshot
	cutting  atomic.Bool            // a snapshot is being made
}

var (
	errNotNeeded = errors.New("another host answers, or this one does not lead any more: the archive is not asked for its vote")
	errNoVoter   = errors.New("this node can't ask the archive for its vote now")
)

const (
	// stalled is how long an entry may wait for another host that answers heartbeats but
	// does not take it: its disk is full, say.
	stalled = time.Second
	// remembered is for how long a candidate's heartbeats are answered by the last write.
	remembered = 2 * time.Second
	// standing is how long a new leader needs as a rule to log its candidacy.
	standing = 20 * time.Millisecond
	// longLog is how many entries the voter's record gets before they become a snapshot.
	longLog = 256
	// archivePatience bounds what Raft asks of the voter, which knows no context.
	archivePatience = 30 * time.Second
)

// Speak has this node speak for the archive voter from now on; nil: it can't.
func (c *Consensus) Speak(v *archivevoter.Voter) { c.archive.voter.Store(v) }

// Silence returns for how long no other host that votes has answered this one. Where there is no
// other one that is for ever.
func (c *Consensus) Silence() time.Duration {
	silent := time.Duration(1<<63 - 1)
	for _, id := range c.Voters() {
		if id != c.config.Mux.NodeID() && !archivevoter.Is(id) {
			silent = min(silent, c.transport.silence(raft.ServerID(id)))
		}
	}
	return silent
}

// leads tells whether this node leads in a term.
func (a *archiveVoter) leads(term uint64) bool {
	r := a.c.ready.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// await returns the voter once it is needed by the leader of a term.
func (a *archiveVoter) await(id raft.ServerID, term uint64) (*archivevoter.Voter, error) {
	var since time.Time // an entry waits to be committed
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
		v := a.voter.Load()
		if v != nil && v.ID() == string(id) && (silent >= limit || v.Claims() || !since.IsZero() &&
			time.Since(since) > stalled) {
			return v, nil
		}
		select {
		case <-time.After(max(limit-silent, limit/8)):
		case <-a.closed:
			return nil, ErrClosed
		}
	}
	return nil, errNotNeeded
}

// append answers Raft's leader, which is this node.
func (a *archiveVoter) append(id raft.ServerID, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	v, err := a.await(id, req.Term)
	if err != nil {
		return err
	}
	if isHeartbeat(req) && a.lately(v, req.Term) {
		*resp = raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, Success: true}
		return nil
	}
	upTo := req.PrevLogEntry + uint64(len(req.Entries))
	if n := len(req.Entries); n > 0 && req.Entries[n-1].Type == raft.LogNoop {
		a.awaitEntry(upTo, standing) // one write takes a new leader's first entry and its candidacy
	}
	ctx, cancel := a.context()
	defer cancel()
	record, err := v.Write(ctx, req.Term, a.c.Disk(req.Term), func(r *archivevoter.Record) bool {
		last, _ := r.Raft.Last()
		return last >= upTo && (len(req.Entries) > 0 || a.lately(v, req.Term))
	})
	if err != nil {
		return err
	}
	last, _ := record.Raft.Last()
	*resp = raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: record.Raft.Term, LastLog: last,
		Success: record.Raft.Term == req.Term && last >= upTo}
	if len(req.Entries) == 0 && !isHeartbeat(req) {
		a.awaitEntry(upTo, a.transport.rest) // it says only how far all is committed
	}
	return nil
}

// awaitEntry waits a while for news of the log, unless it has entries after an index already.
func (a *archiveVoter) awaitEntry(after uint64, atMost time.Duration) {
	news := a.transport.news.Next()
	if last, err := a.c.log.LastIndex(); err == nil && last > after {
		return
	}
	select {
	case <-news:
	case <-time.After(atMost):
	case <-a.closed:
	}
}

// lately tells whether a heartbeat may be answered without the record: the voter has taken
// something of this leader not long ago, or is about to. Raft's own lease, which rests on
// that, protects nothing.
func (a *archiveVoter) lately(v *archivevoter.Voter, term uint64) bool {
	within := remembered
	if v.Claims() {
		within = v.Timing().Lease - v.Timing().Margin
	}
	if ago, ok := v.Agreed(term); ok && ago < within {
		return true
	}
	waits := v.Status().Waits
	return waits != 0 && waits < stalled
}

// context ends with this node's part in Raft, at the latest.
func (a *archiveVoter) context() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), archivePatience)
	go func() {
		select {
		case <-a.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Disk returns what this node's disk has of Raft, for the record, while it leads in a
// term. The log only grows meanwhile: so all of it is that leader's.
func (c *Consensus) Disk(term uint64) archivevoter.Log {
	return func(archivevoter.Raft) (archivevoter.Raft, error) {
		a := c.archive
		next := archivevoter.Raft{Term: term}
		if !a.leads(term) {
			return next, ErrNotLeader
		}
		snapshot, err := a.newest()
		if err != nil {
			return next, fmt.Errorf("read the snapshot of the cluster's state: %w", err)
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
				return next, fmt.Errorf("read entry %d of the cluster's log: %w", i, err)
			}
			next.Entries = append(next.Entries, archivevoter.Entry{Index: entry.Index, Term: entry.Term, Type: uint8(entry.Type),
				Data: entry.Data})
		}
		next.Commit = min(c.raft.CommitIndex(), last)
		if !a.leads(term) {
			return next, ErrNotLeader
		}
		if len(next.Entries) > longLog && a.cutting.CompareAndSwap(false, true) {
			go func() { // ends with Raft at the latest
				defer a.cutting.Store(false)
				_ = c.raft.Snapshot().Error() // the next write tries again
			}()
		}
		return next, nil
	}
}

// newest returns the newest snapshot; nil: there is none.
func (a *archiveVoter) newest() (_ *archivevoter.Snapshot, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all, err := a.c.snapshots.List()
	if err != nil || len(all) == 0 || all[0].ID == a.name {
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
	a.name = meta.ID
	a.snapshot = &archivevoter.Snapshot{
		Index: meta.Index, Term: meta.Term, Version: int(meta.Version), State: text,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfiguredAt: meta.ConfigurationIndex,
	}
	return a.snapshot, nil
}
