package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// A candidate in a two-host cluster needs the archive voter's vote only if the other host is unreachable.
// awaitSilence waits until too few voting hosts have responded for Timing.Silence. It then returns the client
// for the archive voter.
//
// If enough hosts keep responding, awaitSilence soon returns errNotNeeded. It returns errNoVoter if this node
// has no access to the archive voter.
func (a *archiveVoter) awaitSilence(id raft.ServerID) (*archivevoter.Voter, error) {
	limit := a.c.timing().Silence
	for started := time.Now(); a.c.Silence() < limit; {
		if time.Since(started) > limit+limit/8 {
			return nil, errNotNeeded
		}
		select {
		case <-time.After(limit / 16):
		case <-a.closed:
			return nil, ErrClosed
		}
	}
	v := a.voter.Load()
	if v == nil || v.ID() != string(id) {
		return nil, errNoVoter
	}
	return v, nil
}

// When the archive acts as a Raft voter, it denies pre-votes until the other host's lease has expired.
// longestElection limits how long a candidate retries a denied pre-vote. It matches the longest time that Raft
// waits for votes: twice the election timeout.
const longestElection = 2 * archiveElectionTimeout

// The vote method requests a vote or pre-vote for this node from the archive voter. That voter is an object in
// the archive, which both hosts update according to Raft's rules.
//
// A pre-vote is denied while the other host holds the primary's lease or has just won an election. The method
// retries such a pre-vote for up to longestElection, because Raft itself would retry only seconds later.
func (a *archiveVoter) vote(id raft.ServerID, term, lastIndex, lastTerm uint64,
	pre bool) (granted bool, known uint64, err error) {
	v, err := a.awaitSilence(id)
	if err != nil {
		return false, 0, err
	}
	ctx, cancel := a.context()
	defer cancel()
	candidate := archivevoter.Candidate{Node: a.c.config.Mux.NodeID(), Term: term, LastIndex: lastIndex,
		LastTerm: lastTerm, Pre: pre}
	requestVote, started := v.Vote, time.Now()
	if pre {
		requestVote = func(ctx context.Context, c archivevoter.Candidate) (archivevoter.Verdict, uint64, error) {
			return v.AwaitVote(ctx, c, func() bool {
				return time.Since(started) < longestElection && a.c.Silence() >= a.c.timing().Silence
			})
		}
	}
	verdict, known, err := requestVote(ctx, candidate)
	if err != nil {
		a.c.config.Logger.Info("cannot request the archive's vote", "term", term, "error", err)
		return false, 0, err
	}
	a.c.config.Logger.Debug("requested the archive's vote", "term", term, "pre", pre, "answer", verdict.String())
	// To send its log, the archive acts as a leader with two votes, which are a quorum of at most three voters.
	if verdict == archivevoter.Newer && len(a.c.Voters()) <= 3 {
		select {
		case a.behind <- term:
		default:
		}
	}
	// Returning a higher term to Raft makes it abandon this election. Return the voter's term only if this is a
	// real vote and this node's term is outdated. Otherwise echo the term of the request.
	if pre || verdict != archivevoter.Higher {
		known = term
	}
	return verdict.Yes(), known, nil
}

// RequestVote implements [raft.Transport].
func (t *peerTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	if !archivevoter.Is(string(id)) {
		err := retryStale(func() error { return t.NetworkTransport.RequestVote(id, target, req, resp) })
		if err == nil {
			t.recordResponse(id)
		}
		return err
	}
	granted, term, err := t.archive.vote(id, req.Term, req.LastLogIndex, req.LastLogTerm, false)
	*resp = raft.RequestVoteResponse{RPCHeader: req.RPCHeader, Term: term, Granted: granted}
	return err
}

// RequestPreVote implements [raft.WithPreVote].
func (t *peerTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if !archivevoter.Is(string(id)) {
		err := retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, target, req, resp) })
		if err == nil {
			t.recordResponse(id)
			// A voter that is ahead of this node's term may follow a newer leader, so its rejection is final.
			if !resp.Granted && resp.Term < req.Term {
				resp.Granted = t.holdRejection(req.Term)
			}
		}
		return err
	}
	granted, term, err := t.archive.vote(id, req.Term, req.LastLogIndex, req.LastLogTerm, true)
	*resp = raft.RequestPreVoteResponse{RPCHeader: req.RPCHeader, Term: term, Granted: granted}
	return err
}

// The archive can act as a Raft voter with its own copy of the log. It denies this node a vote if this node's
// log is behind that copy. catchUpLoop then updates this node's log from the copy. The loop runs until Raft is
// closed.
func (a *archiveVoter) catchUpLoop() {
	for {
		select {
		case <-a.behind:
		case <-a.closed:
			return
		}
		ctx, cancel := a.context()
		if err := a.catchUp(ctx); err != nil {
			a.c.config.Logger.Info("cannot fetch the Raft log from the archive", "error", err)
		}
		cancel()
	}
}

// catchUp brings this node's Raft log up to date from the copy that a former leader left in the archive.
//
// Raft accepts entries only from a leader, so catchUp poses as one. It sends ordinary RPCs to the local Raft
// instance, so the usual safety checks apply.
func (a *archiveVoter) catchUp(ctx context.Context) error {
	v := a.voter.Load()
	if v == nil {
		return errNoVoter
	}
	last, lastTerm, err := a.c.lastEntry()
	if err != nil {
		return err
	}
	log, term, err := v.Lift(ctx, a.c.raft.CurrentTerm(), last, lastTerm)
	if err != nil {
		return err
	}
	return a.send(v.ID(), term, log)
}

// lastEntry returns the index and term of the newest entry in this node's log, committed or not.
func (c *Consensus) lastEntry() (index, term uint64, err error) {
	index = c.raft.LastIndex()
	if index == 0 {
		return 0, 0, nil
	}
	var entry raft.Log
	if err = c.log.GetLog(index, &entry); err == nil {
		return index, entry.Term, nil
	}
	if snapshot, err := c.archive.newestSnapshot(); err == nil && snapshot != nil && snapshot.Index == index {
		return index, snapshot.Term, nil
	}
	return 0, 0, fmt.Errorf("read entry %d of the local Raft log: %w", index, err)
}

// The send method brings this node's Raft log up to date from the archive voter's log. Raft accepts entries
// only from a leader, so the method poses as a remote leader with the given ID. It wins this node's vote, sends
// the entries, and then hands leadership to this node.
func (a *archiveVoter) send(id string, term uint64, log archivevoter.Raft) error {
	self := raft.ServerID(a.c.config.Mux.NodeID())
	own, err := a.c.addresses.ServerAddr(self)
	if err != nil {
		return err
	}
	t := a.transport.NetworkTransport
	index, lastTerm := log.Last()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
	var vote raft.RequestVoteResponse
	err = t.RequestVote(self, own, &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogIndex: index,
		LastLogTerm: lastTerm, LeadershipTransfer: true}, &vote)
	if err != nil || !vote.Granted {
		return errors.Join(errors.New("this node did not vote for the archive"), err)
	}
	prev, prevTerm := uint64(0), uint64(0)
	if s := log.Snapshot; s != nil {
		prev, prevTerm = s.Index, s.Term
		var done raft.InstallSnapshotResponse
		err := t.InstallSnapshot(self, own, &raft.InstallSnapshotRequest{
			RPCHeader: header, SnapshotVersion: raft.SnapshotVersion(s.Version), Term: term, LastLogIndex: s.Index,
			LastLogTerm:   s.Term,
			Configuration: s.Configuration, ConfigurationIndex: s.ConfiguredAt, Size: int64(len(s.State)),
		}, &done, bytes.NewReader(s.State))
		if err != nil || !done.Success {
			return errors.Join(errors.New("this node rejected the archive's cluster state snapshot"), err)
		}
	}
	var entries []*raft.Log
	for _, e := range log.Entries {
		entries = append(entries, &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data})
	}
	var done raft.AppendEntriesResponse
	err = t.AppendEntries(self, own, &raft.AppendEntriesRequest{
		RPCHeader: header, Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries,
		LeaderCommitIndex: log.Commit,
	}, &done)
	if err != nil || !done.Success {
		return errors.Join(errors.New("this node rejected the archive's Raft log"), err)
	}
	a.c.config.Logger.Info("fetched the Raft log from the archive", "entries", len(entries), "index", index)
	return t.TimeoutNow(self, own, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}
