package sim

import (
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// levelNode is a host in [levelWorld], a simulation in which the lease duration changes at run time. The host
// runs the real lease.Voter and lease.Holder. It simulates the disk, the network and the guard, which stops
// writers when a lease expires.
//
// This file implements the host's role as a voter.
type levelNode struct {
	w      *levelWorld
	i      int
	offset time.Duration
	rate   float64
	// diskFails makes each attempt to store the maximum lease duration report an error. The write may still
	// reach the disk.
	diskFails bool

	// Persistent state.
	promised uint64
	record   levelRecord

	// Volatile state.
	up         bool
	generation int
	setting    levelSetting
	// The level field is this node's choice among the predefined lease durations. Other nodes may be using a
	// different one.
	level lease.Level
	voter *lease.Voter
	// A voter saves the maximum lease duration that it may grant. The stored field is the value now on the
	// simulated disk. It is zero while that value is uncertain: during a write, and after a failed write.
	stored time.Duration
	// writing holds the data of the disk write in progress, or nil if there is none.
	writing *levelRecord
	// waitEnd is the time, on the node's clock, by which all leases from before its last restart have expired.
	waitEnd time.Duration
	// heldLong is the latest expiry time, on this node's clock, of the long leases that this node has granted
	// since starting. A lease is long if it exceeds this node's configured lease duration.
	heldLong time.Duration
	levelPrimary

	// writable is the time, on the node's clock, until which applications can write. It survives a crash of
	// lsnode, because applications are separate processes and keep running.
	writable time.Duration
}

// levelRecord is the content of the file in which a voter stores the longest lease duration that it may have
// granted.
type levelRecord struct {
	lease time.Duration
	// The raised flag is true if the saved lease duration was above the node's configured duration when it was
	// written. Older binaries ignore the saved duration, so they could vote while a long lease is still valid.
	// The flag models a newer file format that they refuse to load.
	raised bool
}

// levelSetting holds the --timing flag and the lsnode version with which a node was started. The zero value is
// the current version with --timing auto.
type levelSetting struct {
	fixed bool
	base  lease.Level
	// This field is true if the node runs an older lsnode binary with the shortest lease preset, --timing lan.
	// That binary cannot adapt its lease duration, and rejects requests for longer leases.
	old bool
}

func (n *levelNode) clock() time.Duration { return n.offset + time.Duration(float64(n.w.now)*n.rate) }

func (n *levelNode) mayWrite() bool { return n.clock() < n.writable }

// after schedules a callback to run after the delay d, unless the simulated process exits first.
func (n *levelNode) after(d time.Duration, do func()) { n.w.after(d, n.whileAlive(do)) }

func (n *levelNode) whileAlive(do func()) func() {
	life := n.generation
	return func() {
		if n.up && n.generation == life {
			do()
		}
	}
}

// call sends a request to another host. The request is handled if that host is up on arrival, even if the host
// restarted while the request was in transit. Otherwise it is dropped.
func (n *levelNode) call(to *levelNode, handle func()) {
	n.w.transmit(n.i, to.i, func() {
		if to.up {
			handle()
		}
	})
}

// chooseSetting picks a random --timing setting for a starting node, usually auto. The other choices model an
// operator who changes the flag or downgrades lsnode on one node at a time.
func (n *levelNode) chooseSetting() levelSetting {
	switch n.w.rand.IntN(12) {
	case 0:
		return levelSetting{fixed: true}
	case 1:
		// Simulate a downgrade to an older binary, unless the node may still have long leases outstanding from
		// a run with --timing wan. The older binary would not know about those leases, and could vote before
		// they expire. This model leaves out that risk.
		if n.record.raised || n.record.lease <= timing.Lease {
			return levelSetting{fixed: true, old: true}
		}
	case 2:
		return levelSetting{fixed: true, base: lease.LevelWAN}
	}
	return levelSetting{}
}

func (n *levelNode) start() {
	n.setting = n.chooseSetting()
	base := n.setting.base.Timing()
	if n.setting.old && n.record.raised && !n.w.without.oldStarts {
		n.w.totals.refusedStarts++
		n.w.after(n.w.between(0, 100*ms), n.start)
		return
	}
	if base.Lease > n.record.lease && !n.w.without.settingUnsaved {
		n.record = levelRecord{lease: base.Lease}
	}
	n.up, n.level, n.stored = true, n.setting.base, n.record.lease
	n.generation++
	// A node always starts with read-only databases.
	n.writable = 0
	n.voter = lease.NewVoter(base, n.promised, n.clock())
	n.waitEnd, n.heldLong = n.clock()+n.record.lease, 0
	switch {
	case n.setting.old:
		return
	case n.w.without.shortStartWait:
		n.voter.Recorded(n.record.lease)
	default:
		n.voter.Restore(n.record.lease)
	}
	n.after(n.w.delay(300*ms, 5000*ms), n.learnLevel)
	n.maintainRecord()
}

// restart crashes the simulated process and starts a new one after a delay. A disk write in progress may or may
// not take effect.
func (n *levelNode) restart() {
	if !n.up {
		return
	}
	if n.writing != nil {
		n.w.totals.crashedWrites++
		if n.w.chance(0.5) {
			n.record = *n.writing
		}
	}
	n.up, n.writing, n.levelPrimary = false, nil, levelPrimary{}
	n.w.after(n.w.delay(200*ms, 3000*ms), n.start)
}

func (n *levelNode) learnLevel() {
	if !n.setting.fixed {
		n.level = n.w.level
	}
}

// maintainRecord periodically saves to the simulated disk the longest lease duration that this voter may grant.
// It retries failed writes. Only one write runs at a time.
func (n *levelNode) maintainRecord() {
	again := func() { n.after(n.w.between(0, 200*ms), n.maintainRecord) }
	before, next := n.voter.Record(), n.nextRecord()
	if next == n.stored {
		n.voter.Recorded(next)
		again()
		return
	}
	switch without := n.w.without; {
	case without.grantEarly:
		n.voter.Recorded(next)
	case without.grantLowering:
		n.voter.Recorded(before)
	}
	write := levelRecord{lease: next, raised: next > n.setting.base.Timing().Lease}
	if n.w.without.settingUnsaved && !write.raised {
		write.lease = 0
	}
	n.writing, n.stored = &write, 0
	n.after(n.w.delay(30*ms, 2000*ms), func() {
		n.writing = nil
		if !n.diskFails || n.w.chance(0.2) {
			n.record = write
		}
		n.finishWrite(before, next)
		again()
	})
}

// finishWrite applies a voter's new maximum lease duration after an attempt to save it. If the write failed,
// the maximum is not raised, unless a test injects a bug. Otherwise the voter could grant long leases and
// forget their duration in a restart.
func (n *levelNode) finishWrite(before, next time.Duration) {
	switch {
	case n.diskFails:
		n.w.totals.failedWrites++
		if n.w.without.grantEarly {
			n.voter.Recorded(min(before, next))
		}
		if !n.w.without.grantUnstored {
			return
		}
	case next > before:
		n.w.totals.raised++
	case next < before:
		n.w.totals.lowered++
	}
	n.stored = next
	n.voter.Recorded(next)
}

// nextRecord returns the maximum lease duration that this voter should save to disk. After a restart, the voter
// waits that long for the leases that it granted to expire. Some injected bugs make the result too short.
func (n *levelNode) nextRecord() time.Duration {
	now, floor := n.clock(), n.level.Timing().Lease
	next := n.voter.NextRecord(now, floor)
	if n.w.without.lowerPromised && now >= n.waitEnd || n.w.without.lowerStarting && now >= n.heldLong {
		n.voter.Recorded(min(floor, n.voter.Record()))
		return floor
	}
	return next
}

// grant handles a primary's request to renew its lease. It returns the granted duration, or zero if this voter
// refuses.
func (n *levelNode) grant(epoch uint64, asked time.Duration, acceptsShorter bool) time.Duration {
	now, granted := n.clock(), asked
	if n.setting.fixed && acceptsShorter && !n.setting.old {
		granted = min(granted, n.setting.base.Timing().Lease)
	}
	if acceptsShorter && !n.setting.old {
		granted = n.voter.Limit(now, granted)
	}
	promise := granted
	if n.w.without.unstated {
		promise = min(promise, n.level.Timing().Lease)
	}
	if !n.voter.Renew(now, epoch, promise) {
		return 0
	}
	if granted > n.setting.base.Timing().Lease {
		n.heldLong = max(n.heldLong, now+granted)
	}
	if granted < asked {
		n.w.totals.shortened++
	}
	if n.level != lease.LevelOf(asked) {
		n.w.totals.disagreed++
	}
	return granted
}

// answer handles a candidate's request for this node's vote, and calls the respond callback if the node gives
// it. While an earlier primary may still hold a lease, answer retries later. It stops retrying if a newer
// candidate appears.
func (n *levelNode) answer(epoch, term uint64, respond func()) {
	d := n.voter.Ask(n.clock(), epoch, term)
	if d.Wait > 0 && epoch == n.w.epoch {
		n.after(max(time.Duration(float64(d.Wait)/n.rate), ms), func() { n.answer(epoch, term, respond) })
	}
	if !d.Answer {
		return
	}
	if n.mayWrite() {
		n.w.violate("%s answers epoch %d at %v while its applications may write", id(n.i), epoch, n.w.now)
	}
	n.promised = epoch
	respond()
}
