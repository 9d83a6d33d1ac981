package sim

import (
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// levelPrimary is the state that a simulated host has while it is a candidate or the primary. It is embedded in
// [levelNode].
type levelPrimary struct {
	epoch    uint64 // epoch in which this node is a candidate or the primary, or 0
	answered set
	holder   *lease.Holder // tracks the primary's lease; nil until the candidate is promoted
	open     bool
}

// levelArchive models the tie-breaking voter of a two-host cluster, whose state is stored in the archive. That
// state is the primary's lease and a minimum epoch. Lease renewals from lower epochs are rejected.
type levelArchive struct {
	claim    archivevoter.Claim
	version  int // incremented each time the archive accepts a lease renewal
	promised uint64
}

// archiveVoterIndex is the node index of the archive, which casts the third vote in a two-host cluster. The
// hosts have the indexes 0 and 1.
const archiveVoterIndex = 2

// campaign makes this node a candidate for primary in a new epoch and asks every voter to accept it. It
// does nothing if the node is down or already promoted.
func (n *levelNode) campaign() {
	if !n.up || n.holder != nil {
		return
	}
	n.w.epoch++
	epoch, term := n.w.epoch, n.w.term
	n.levelPrimary = levelPrimary{epoch: epoch}
	for _, v := range n.w.hosts {
		n.call(v, func() {
			v.answer(epoch, term, func() { v.call(n, func() { n.collect(epoch, v.i) }) })
		})
	}
	if n.w.archive != nil {
		n.askArchive(epoch, n.w.archive.version, n.clock())
	}
}

// The collect method counts one voter's vote for this node to become primary in the given epoch. It promotes
// the node once a quorum, including the node itself, has voted. It ignores the vote if any node has campaigned
// in an epoch above the given one.
func (n *levelNode) collect(epoch uint64, voter int) {
	if n.epoch != epoch || n.w.epoch != epoch || n.holder != nil {
		return
	}
	n.answered |= set(0).toggle(voter)
	if !n.answered.has(n.i) || !n.answered.majority(n.w.voters) {
		return
	}
	n.w.term = epoch
	n.holder = lease.NewHolder(epoch, id(n.i), n.setting.base.Timing())
	n.holder.SetVoters(n.w.voters.ids())
	n.renew(epoch)
	n.after(2000*ms, func() {
		if n.epoch == epoch && !n.open {
			n.levelPrimary = levelPrimary{}
		}
	})
}

// renew asks every voter to renew this primary's lease, and repeats periodically. If the lease has expired
// while the databases are open for writes, the primary steps down instead.
func (n *levelNode) renew(epoch uint64) {
	if n.epoch != epoch {
		return
	}
	sent := n.clock()
	if n.open && !n.holder.Valid(sent) {
		n.endTerm()
		return
	}
	asked, acceptsShorter := n.level.Timing(), !n.setting.old
	if !n.w.without.askUnrecorded {
		asked = asked.Shortened(n.voter.Limit(sent, asked.Lease))
	}
	for _, v := range n.w.hosts {
		n.call(v, func() {
			if granted := v.grant(epoch, asked.Lease, acceptsShorter); granted > 0 {
				v.call(n, func() { n.credit(epoch, v.i, sent, asked, granted) })
			}
		})
	}
	if n.w.archive != nil {
		n.renewArchive(epoch)
	}
	n.after(asked.Renewal, func() { n.renew(epoch) })
}

// The credit method updates the primary's lease after a voter has granted a renewal. The granted duration
// counts from when the request was sent.
func (n *levelNode) credit(epoch uint64, voter int, sent time.Duration, asked lease.Timing, granted time.Duration) {
	if n.epoch != epoch {
		return
	}
	t := asked.Shortened(granted)
	switch without := n.w.without; {
	case without.creditCurrent && granted == asked.Lease:
		t = n.level.Timing().Shortened(n.voter.Record())
	case without.creditAsked:
		t = asked
	case without.creditMargin:
		t.Margin = timing.Margin
	}
	n.holder.Granted(id(voter), sent, t)
	n.publish()
}

// The publish method makes the databases writable once this node holds the lease, and records when writes will
// stop.
//
// The lease deadline is earlier than the real expiry by a safety margin. In production, the guard process may
// let writes continue for a quarter of that margin past the deadline. The recorded time includes this delay.
func (n *levelNode) publish() {
	if !n.holder.Valid(n.clock()) || !n.open && n.voter.Promised() > n.epoch {
		return
	}
	if !n.open {
		n.open = true
		n.voter.BecomePrimary(n.epoch)
		n.w.totals.terms++
		if n.level > lease.LevelLAN {
			n.w.totals.longTerms++
		}
	}
	margin := n.holder.Timing().Margin
	if n.w.without.guardMargin {
		margin = n.level.Timing().Margin
	}
	n.writable = n.holder.Until() + margin/4
	n.w.checkOneWriter(n)
}

// endTerm ends the primary's term in one of two ways, chosen at random. Either it closes the databases to
// writers and notifies the voters, or closing fails and applications can write until the lease expires.
func (n *levelNode) endTerm() {
	epoch := n.epoch
	n.levelPrimary = levelPrimary{}
	if n.w.chance(0.3) {
		n.writable = 0
		n.voter.Fenced(epoch)
		for _, v := range n.w.hosts {
			n.call(v, func() { v.voter.Fenced(epoch) })
		}
		return
	}
	now := n.clock()
	if n.w.without.shortDeposed {
		now -= n.voter.Record() - n.setting.base.Timing().Lease
	}
	n.voter.Deposed(now)
}

// In a two-host cluster, the primary can renew its lease by writing to the archive. archiveTiming returns the
// duration and safety margin of such a lease. Both hosts must agree on these values, so they are constants. The
// injected bug archiveFollows makes them vary.
func (n *levelNode) archiveTiming() archivevoter.Timing {
	if t := n.level.Timing(); n.w.without.archiveFollows {
		return archivevoter.Timing{Lease: t.Lease, Margin: t.Margin}
	}
	return archivevoter.Timing{Lease: 10 * time.Second, Margin: time.Second}
}

// renewArchive simulates the primary of a two-host cluster renewing its lease with a write to the archive. The
// write has no effect if a candidate or a renewal has already recorded a higher epoch there. The real record compares
// Raft terms instead; see [archivevoter.Record.Lead].
func (n *levelNode) renewArchive(epoch uint64) {
	a, t, sent := n.w.archive, n.archiveTiming(), n.clock()
	n.w.transmit(n.i, archiveVoterIndex, func() {
		if epoch < a.promised {
			return
		}
		if !n.w.without.renewalUnordered {
			a.promised = epoch
		}
		a.claim = archivevoter.Claim{Node: id(n.i), Epoch: epoch}
		a.version++
		n.w.transmit(archiveVoterIndex, n.i, func() {
			if n.epoch == epoch {
				n.holder.Promised(id(archiveVoterIndex), sent+t.Lease-t.Margin)
				n.publish()
			}
		})
	})
}

// askArchive obtains the tie-breaking vote of a two-host cluster for this candidate. It first waits for the old
// primary's lease, which is stored in the archive, to expire. The lease expires after a full lease duration
// without a renewal.
//
// Two parameters carry state between polls: "version" identifies the last renewal seen, and "since" is when it
// was first seen.
func (n *levelNode) askArchive(epoch uint64, version int, since time.Duration) {
	a := n.w.archive
	if n.w.epoch != epoch {
		return
	}
	if a.version != version {
		version, since = a.version, n.clock()
	}
	if a.claim.Stands(id(n.i), n.voter.FencedUpTo(), n.clock()-since, n.archiveTiming()) {
		n.after(50*ms, func() { n.askArchive(epoch, version, since) })
		return
	}
	a.promised = epoch
	n.collect(epoch, archiveVoterIndex)
}
