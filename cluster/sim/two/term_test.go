package two

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// campaign starts an election. If forced is set, it skips the pre-vote.
func (h *host) campaign(forced bool) {
	h.nextTry = h.clock()
	h.attempt++
	h.peerYes, h.archiveYes, h.selfYes, h.viaArchive = false, false, false, false
	h.phase, h.phaseAt = preVoting, h.clock()
	if forced {
		h.elect()
	}
	h.askPeer()
}

func (h *host) elect() {
	h.phase, h.phaseAt = voting, h.clock()
	h.attempt++
	h.peerYes, h.archiveYes = false, false
	h.term++
	h.voteTerm, h.vote = h.term, name(h.id)
	h.w.tracef("host %d stands in term %d", h.id, h.term)
}

// lead makes the host the Raft leader and appends the log entry that makes it a candidate for primary.
func (h *host) lead() {
	h.phase, h.phaseAt = proposing, h.clock()
	h.attempt++
	h.peerMatch, h.archiveMatch, h.peerDurable, h.archiveDurable, h.ackedTo, h.epoch, h.holder = 0, 0, 0, 0, 0, 0, nil
	h.append(candidacy, 0)
	h.w.tracef("host %d leads term %d", h.id, h.term)
	h.advance()
}

func (h *host) append(kind byte, epoch uint64) {
	e := entry(h.term, kind, h.id, epoch)
	e.Index = uint64(len(h.log) + 1)
	h.log = append(slices.Clip(h.log), e)
}

// advance takes the host's next step, if a quorum has agreed to the previous one. A quorum is this host plus
// one of the other two voters. The step continues the Raft election, continues the promotion to primary, or
// acknowledges transactions.
func (h *host) advance() {
	if h.phase >= proposing {
		n := max(h.peerMatch, h.archiveMatch)
		if n > h.commit && n <= len(h.log) && h.log[n-1].Term == h.term {
			h.commit = n
			h.w.commitTo(h, n)
		}
	}
	switch h.phase {
	case preVoting, voting:
		if !h.peerYes && !h.archiveYes {
			return
		}
		if h.phase == preVoting {
			h.elect()
		} else {
			h.lead()
		}
		h.askPeer()
		if h.clock()-h.heard > silence {
			h.askArchive(h.clock())
		}
	case proposing:
		if h.commit == len(h.log) {
			h.startCollecting()
		}
	case collecting:
		h.plan()
	case promoting:
		if h.commit == len(h.log) && h.until() > h.clock() {
			h.becomePrimary()
		}
	case leading:
		to := min(max(h.peerDurable, h.archiveDurable), h.synced)
		if to > h.ackedTo && h.clock() < h.until() {
			h.w.ack(h, to)
			h.ackedTo = to
		}
	}
}

// startCollecting computes the epoch in which this host would become primary, and asks the other host for its
// log position.
func (h *host) startCollecting() {
	h.epoch = 0
	for _, e := range h.log {
		if e.Data[0] == candidacy {
			h.epoch++
		}
	}
	h.phase = collecting
	h.ready = h.clock() + h.w.closing
	h.attempt++
	h.peerYes, h.archiveYes, h.selfYes, h.best = false, false, false, nil
	h.askPeer()
}

// The plan method proposes this host as primary once it knows the log positions of a quorum: itself and one of
// the other two voters. If that voter is ahead, this host first catches up with it.
func (h *host) plan() {
	if !h.selfYes && h.handlePositionRequest(h.epoch, h.newest()) {
		h.selfYes = true
	}
	if !h.selfYes || !(h.peerYes || h.archiveYes || h.w.rules.anyOne) {
		return
	}
	if ahead(h.best, h.data) && !h.w.rules.forgetData {
		h.data = slices.Clip(h.best)
	}
	h.synced = len(h.data)
	h.viaArchive = h.archiveYes && !h.peerYes
	h.phase = promoting
	h.attempt++
	h.append(promotion, h.epoch)
	h.holder = lease.NewHolder(h.epoch, name(h.id), hosts)
	h.holder.SetVoters([]string{"a", "b", voterID})
	h.renewSelf()
	h.askPeer()
}

func (h *host) becomePrimary() {
	h.phase, h.open = leading, true
	h.voter.BecomePrimary(h.epoch)
	h.publish()
	h.w.checkNewPrimary(h)
	h.data = append(slices.Clip(h.data), txn{h.epoch, always - h.epoch})
}

// askPeer sends this host's next requests to the other host. Becoming primary takes two steps: winning the Raft
// election, and then collecting the voters' log positions. askPeer sends the request for the current step. A
// Raft leader also sends a heartbeat.
func (h *host) askPeer() {
	term, attempt, epoch, sent, log := h.term, h.attempt, h.epoch, h.clock(), h.log
	answer := func(p *host, do func()) {
		p.send(func(*host) {
			h.heard = max(h.heard, sent) // use the send time, so that a late response does not count as recent contact
			do()
			h.advance()
		})
	}
	same := func() bool { return h.attempt == attempt }
	switch h.phase {
	case preVoting:
		h.send(func(p *host) {
			yes := p.phase <= voting && p.clock()-p.lastBeat >= hosts.Lease-hosts.Margin && atLeastAsNew(log, p.log)
			answer(p, func() { h.peerYes = h.peerYes || yes && same() })
		})
	case voting:
		h.send(func(p *host) {
			p.setTerm(term)
			yes := p.term == term && (p.voteTerm < term || p.vote == name(h.id)) && atLeastAsNew(log, p.log)
			if yes {
				p.voteTerm, p.vote = term, name(h.id)
			}
			t := p.term
			answer(p, func() { h.setTerm(t); h.peerYes = h.peerYes || yes && same() })
		})
	case collecting:
		term := h.newest()
		h.send(func(p *host) {
			if !p.handlePositionRequest(epoch, term) {
				answer(p, func() {})
				return
			}
			p.synced = len(p.data)
			data := slices.Clip(p.data)
			answer(p, func() {
				if same() && h.phase == collecting {
					h.peerYes = true
					if ahead(data, h.best) {
						h.best = data
					}
				}
			})
		})
	}
	if h.phase >= proposing {
		h.beat(term, epoch, sent, log, answer)
	}
}

// The beat method sends the leader's heartbeat, with its Raft log, to the other host.
//
// From the start of the leader's promotion to primary, each heartbeat also renews the leader's lease. Once the
// promotion is complete, each heartbeat carries database transactions too.
func (h *host) beat(term, epoch uint64, sent time.Duration, log []archivevoter.Entry, answer func(*host, func())) {
	renews, ships := h.phase >= promoting, h.phase == leading
	commit, data := h.commit, slices.Clip(h.data)
	h.send(func(p *host) {
		p.setTerm(term)
		if p.term > term {
			t := p.term
			answer(p, func() { h.setTerm(t) })
			return
		}
		if p.phase != follower {
			p.stepDown("another one leads")
		}
		for i, e := range log {
			if i >= len(p.log) || p.log[i].Term != e.Term {
				p.log = slices.Clip(log)
				break
			}
		}
		p.commit = max(p.commit, min(commit, len(log)))
		p.lastBeat = p.clock()
		promised := renews && p.voter.Renew(p.clock(), epoch, hosts.Lease)
		dur := 0
		if ships {
			dur = p.accept(epoch, data)
		}
		answer(p, func() {
			if h.term != term || h.phase < proposing {
				return
			}
			h.peerMatch = max(h.peerMatch, len(log))
			if h.epoch != epoch || h.phase < promoting {
				return
			}
			if promised {
				h.holder.Answered(name(p.id), sent)
				h.publish()
			}
			h.peerDurable = max(h.peerDurable, dur)
		})
	})
}

// accept stores the transaction log that the primary of the given epoch has sent. It returns the number of
// transactions that this host can acknowledge to that primary as durable.
func (h *host) accept(epoch uint64, data []txn) (durable int) {
	if epoch < h.voter.Promised() {
		return 0
	}
	if n := h.synced; n > 0 && h.data[n-1].epoch == epoch {
		durable = n
	}
	if !ahead(data, h.data) {
		return durable
	}
	same := 0
	for same < min(len(data), len(h.data)) && data[same] == h.data[same] {
		same++
	}
	h.data, h.synced = data, min(h.synced, same)
	if h.w.chance(0.3) { // Sometimes fsync immediately. Otherwise the next tick makes the transactions durable.
		h.synced = len(data)
		return len(data)
	}
	return min(durable, same)
}

// commitTo records that the first n entries of h's Raft log are committed. It reports a violation if a
// different entry was already committed at one of those indexes.
func (w *world) commitTo(h *host, n int) {
	for i, e := range w.committed[:min(n, len(w.committed))] {
		if e.Term != h.log[i].Term || string(e.Data) != string(h.log[i].Data) {
			w.violate("entry %d was committed twice: %v and %v", i+1, e, h.log[i])
			return
		}
	}
	if n > len(w.committed) {
		w.committed = slices.Clone(h.log[:n])
	}
}

// checkNewPrimary verifies that a new primary has every acknowledged transaction, and that its epoch is
// higher than those of all earlier primaries.
func (w *world) checkNewPrimary(h *host) {
	w.tracef("host %d is primary in epoch %d from %d transactions, by the archive: %v", h.id, h.epoch, len(h.data), h.viaArchive)
	if _, there := w.terms[h.epoch]; there || h.epoch <= w.newest {
		w.violate("epoch %d begins after epoch %d, or twice", h.epoch, w.newest)
	}
	w.terms[h.epoch] = h.id
	for i, t := range w.acked {
		if i >= len(h.data) || h.data[i] != t {
			w.violate("epoch %d begins without transaction %d, which a sync has answered for", h.epoch, i+1)
			return
		}
	}
	w.newest, w.began = h.epoch, slices.Clone(h.data)
	w.counts.terms++
	if h.viaArchive {
		w.counts.byBucket++
	}
}

// ack acknowledges the given number of transactions, counted from the start of host h's log. It reports a
// violation if a different transaction was already acknowledged at the same position. It also reports one if a
// newer primary is missing a newly acknowledged transaction.
func (w *world) ack(h *host, to int) {
	w.lastAck = w.now
	w.counts.acked++
	if h.archiveDurable > h.peerDurable {
		w.counts.ackedByBucket++
	}
	for i, t := range h.data[:to] {
		switch {
		case i < len(w.acked) && w.acked[i] != t:
			w.violate("transaction %d was answered for twice, in epochs %d and %d", i+1, w.acked[i].epoch, t.epoch)
			return
		case i >= len(w.acked):
			if h.epoch < w.newest && (i >= len(w.began) || w.began[i] != t) {
				w.violate("a sync of epoch %d answers for transaction %d, which epoch %d lacks", h.epoch, i+1, w.newest)
				return
			}
			w.acked = append(w.acked, t)
		}
	}
}
