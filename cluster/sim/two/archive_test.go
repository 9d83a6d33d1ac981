package two

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// This method converts a list of transactions to an [archivevoter.Held], the format in which the object store
// keeps recent commits. For simplicity, the result identifies only the last transaction. The full list is saved
// in w.contents under that transaction's ID.
func (w *world) held(data []txn) archivevoter.Held {
	if len(data) == 0 {
		return archivevoter.Held{}
	}
	end := data[len(data)-1]
	w.contents[end.id] = data
	return archivevoter.Held{"app": {Archived: state.Position{Epoch: walstream.Epoch(end.epoch), TXID: walstream.TXID(uint64(len(data))), Checksum: walstream.Checksum(end.id)}}}
}

func (w *world) contentsOf(r archivevoter.Record) []txn {
	return w.contents[uint64(r.Held["app"].End().Checksum)]
}

// askArchive sends this host's next request to the cluster's third voter, whose state is kept in the object
// store. The request depends on the host's phase:
//   - While campaigning for Raft leader, the host requests a vote.
//   - Having won, the host prepares to become primary by asking which commits the voter stores.
//   - In the other phases, the host replicates its Raft log.
func (h *host) askArchive(now time.Duration) {
	if h.busy || now < h.archiveNext {
		return
	}
	rules := &h.w.rules
	attempt, term, epoch, log := h.attempt, h.term, h.epoch, h.log
	same := func() bool { return h.attempt == attempt }
	seen := func(v archivevoter.Verdict, ok bool, r archivevoter.Record) bool {
		if !ok || !v.Yes() {
			h.archiveNext, h.known = h.clock()+200*ms, false
		}
		if ok && v == archivevoter.Higher {
			h.setTerm(r.Raft.Term)
		}
		return ok && v.Yes()
	}
	switch h.phase {
	case preVoting, voting:
		if rules.localYes {
			h.archiveYes = true
			h.advance()
			return
		}
		c := archivevoter.Candidate{Node: name(h.id), Term: term, Pre: h.phase == preVoting}
		c.LastIndex, c.LastTerm = archivevoter.Raft{Entries: log}.Last()
		if rules.noLogCheck {
			c.LastTerm = always
		}
		h.updateRecord(func(r *archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict) {
			if rules.noBackoff {
				return h.applyTermRule(r).Vote(c, h.claimBlocks(r))
			}
			return h.rival.Vote(h.applyTermRule(r), c, h.claimBlocks(r), h.clock(), timing)
		},
			func(v archivevoter.Verdict, ok bool, r archivevoter.Record, _ time.Duration) {
				if !seen(v, ok, r) && ok && v == archivevoter.Newer && same() {
					h.lift()
				} else if ok && v.Yes() && same() {
					h.archiveYes = true
					h.advance()
				}
			})
	case collecting:
		if !h.selfYes && h.handlePositionRequest(epoch, h.newest()) {
			h.selfYes = true
		}
		// The updateRecord call below can erase the previous primary's lease from the object store. This host
		// may itself be that primary, and must not stay writable without its lease. So wait until this host's
		// databases are read-only.
		if !h.selfYes && !rules.askEarly {
			return
		}
		h.updateRecord(func(r *archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict) {
			return h.applyTermRule(r).Ask(term, epoch, h.claimBlocks(r))
		},
			func(v archivevoter.Verdict, ok bool, r archivevoter.Record, _ time.Duration) {
				if seen(v, ok, r) && same() {
					h.archiveYes = true
					if data := h.w.contentsOf(r); ahead(data, h.best) {
						h.best = slices.Clip(data)
					}
					h.advance()
				}
			})
	default:
		h.write(now, seen)
	}
}

// applyTermRule normally returns the archive voter's record r unchanged. If a test sets rules.noTerm, it
// returns a copy without the Raft term and vote. This deliberate bug lets requests from outdated terms succeed.
func (h *host) applyTermRule(r *archivevoter.Record) *archivevoter.Record {
	if !h.w.rules.noTerm {
		return r
	}
	free := *r
	free.Raft.Term, free.Raft.VoteTerm, free.Raft.Vote = 0, 0, ""
	return &free
}

// The write method sends this leader's Raft log to the cluster's third voter, whose state is kept in the object
// store.
//
// From the start of this host's promotion to primary, each write also renews the host's lease. Once the
// promotion is complete, each write includes the host's durable transactions too.
func (h *host) write(now time.Duration, seen func(archivevoter.Verdict, bool, archivevoter.Record) bool) {
	rules := &h.w.rules
	term, epoch, log, was, attempt := h.term, h.epoch, h.log, h.phase, h.attempt
	if rules.localYes && was != leading {
		h.archiveMatch = len(log)
		if was == promoting {
			h.holder.Promised(voterID, now+timing.Lease-timing.Margin)
		}
		h.advance()
		return
	}
	data := slices.Clip(h.data[:h.synced])
	news := h.archiveMatch < len(log) || was == leading && h.archiveDurable < len(data)
	if !news && (was < promoting || h.holder.Fresh(voterID, now)) && now-h.archiveSent < timing.Renewal {
		return
	}
	if rules.bareData && was == leading && len(data) > h.archiveDurable {
		h.writeUnconditionally(data, attempt)
	}
	h.mayHoldClaim = h.mayHoldClaim || was >= promoting
	h.archiveSent = now
	h.updateRecord(func(r *archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict) {
		var claim archivevoter.Claim
		var held archivevoter.Held
		if was >= promoting {
			claim = archivevoter.Claim{Epoch: epoch, Node: name(h.id)}
		}
		if was == leading {
			held = h.w.held(data)
		}
		return h.applyTermRule(r).Lead(archivevoter.Raft{Term: term, Entries: log}, claim, held)
	}, func(v archivevoter.Verdict, ok bool, r archivevoter.Record, sent time.Duration) {
		if !seen(v, ok, r) || h.attempt != attempt && !(was == promoting && h.phase == leading && h.epoch == epoch) {
			return
		}
		h.archiveMatch = max(h.archiveMatch, len(log))
		if was >= promoting {
			h.holder.Promised(voterID, sent+timing.Lease-timing.Margin)
			h.publish()
		}
		if was == leading && len(data) > 0 && data[len(data)-1].epoch == epoch {
			h.archiveDurable = max(h.archiveDurable, len(data))
		}
		h.advance()
	})
}

// writeUnconditionally saves transactions in the object store without checking the stored Raft term or version,
// so even a deposed primary succeeds. It is deliberately unsafe: a test enables it with rules.bareData to show
// that those checks are necessary.
func (h *host) writeUnconditionally(data []txn, attempt int) {
	h.request(func() outcome {
		if ahead(data, h.w.contentsOf(h.w.store.record)) {
			h.w.store.record.Held = h.w.held(data)
		}
		return done
	}, func(o outcome) {
		if o == done && h.attempt == attempt {
			h.archiveDurable = max(h.archiveDurable, len(data))
			h.advance()
		}
	})
}

// The cluster's third voter is only a Raft log and other state in the object store. A host with an older log
// cannot win its vote. The lift method then replaces the host's log with the voter's, so that the host can
// campaign again.
//
// Raft accepts entries only from a leader, so the host pretends that the third voter has won a new term.
func (h *host) lift() {
	rules := &h.w.rules
	h.w.counts.liftsStarted++
	own, index, last := h.term, uint64(0), uint64(0)
	index, last = archivevoter.Raft{Entries: h.log}.Last()
	h.updateRecord(func(r *archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict) {
		if !rules.noBackoff && !h.claimBlocks(r) && h.rival.AtWork(h.clock(), timing) {
			return nil, archivevoter.Electing
		}
		return r.Lift(voterID, own, index, last, h.claimBlocks(r))
	},
		func(v archivevoter.Verdict, ok bool, r archivevoter.Record, _ time.Duration) {
			term := max(own, r.Raft.Term) + 1
			// This host is about to replace its Raft log with the one just read from the object store. Its own
			// term and log may have advanced during that read. Check again, so that a newer log is not
			// overwritten.
			if !ok || v != archivevoter.Write || h.term >= term || atLeastAsNew(h.log, r.Raft.Entries) && !h.w.rules.blindCopy {
				return
			}
			h.w.counts.lifted++
			h.w.tracef("the archive leads term %d, host %d takes its log", term, h.id)
			h.setTerm(term)
			h.voteTerm, h.vote = term, voterID
			h.log = r.Raft.Entries
			h.phase = follower
			h.nextTry = h.clock()
			h.lastBeat = h.clock() - hosts.Lease
		})
}
