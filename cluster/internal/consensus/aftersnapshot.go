package consensus

// This file lets a follower accept the entries that directly follow its snapshot.
//
// Each request names the entry that precedes its own, and the library compares that entry with the log. It consults the snapshot
// only while the log ends before it. But an installed snapshot's last entry is not in the log, or the log has an uncommitted
// entry of another term there. The follower would then reject the request, and the leader would send the same snapshot again,
// endlessly. One repeated request suffices for that, as after a lost response.
//
// The log store cannot supply the missing entry instead. It knows only that entry's term, and as leader this node would
// replicate the placeholder in place of the real command.

import (
	"strconv"

	"github.com/hashicorp/raft"
)

// matchSnapshot prepares an incoming request for Raft's main loop. If its previous entry is the last one of this node's
// snapshot, and the log lacks that entry, matchSnapshot exempts the request from the comparison with the log.
func (c *Consensus) matchSnapshot(rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || req.PrevLogEntry == 0 {
		return
	}
	index, term := req.PrevLogEntry, req.PrevLogTerm
	if c.logHas(index, term) || !c.snapshotEndsAt(index, term) {
		return
	}
	// Entries up to the snapshot's index may never have been committed. Once newer entries follow them, this node could
	// replicate them as leader.
	if err := c.discardThrough(index); err != nil {
		c.config.Logger.Debug("discard the Raft log entries that a snapshot replaces", "index", index, "error", err)
		return // the leader repeats a rejected request
	}
	// The same may hold for later entries, so the request commits only those that it has verified.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, index+uint64(len(req.Entries)))
	req.PrevLogEntry, req.PrevLogTerm = 0, 0
}

// logHas reports whether the log has an entry with the given index and term.
func (c *Consensus) logHas(index, term uint64) bool {
	var entry raft.Log
	return c.log.GetLog(index, &entry) == nil && entry.Term == term
}

// snapshotEndsAt reports whether the last entry of Raft's current snapshot has the given index and term. The snapshot store
// cannot tell, because it also lists a snapshot that the state machine has failed to restore.
func (c *Consensus) snapshotEndsAt(index, term uint64) bool {
	r := c.ready.Load()
	if r == nil {
		return false
	}
	stats := r.Stats()
	return stats["last_snapshot_index"] == strconv.FormatUint(index, 10) && stats["last_snapshot_term"] == strconv.FormatUint(term, 10)
}

// discardThrough deletes the log's entries up to and including index.
func (c *Consensus) discardThrough(index uint64) error {
	first, err := c.log.FirstIndex()
	if err != nil || first == 0 || first > index {
		return err
	}
	return c.log.DeleteRange(first, index)
}
