package two

import (
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// These are the kinds of Raft entries in this model. A candidacy announces that a host wants to become primary,
// and a promotion makes it primary.
const (
	candidacy = 1
	promotion = 2
)

func entry(term uint64, kind byte, host int, epoch uint64) archivevoter.Entry {
	return archivevoter.Entry{Term: term, Data: []byte{kind, byte(host), byte(epoch >> 8), byte(epoch)}}
}

func epochOf(e archivevoter.Entry) uint64 { return uint64(e.Data[2])<<8 | uint64(e.Data[3]) }

// txn is a transaction, or the marker that a new primary logs at the start of its epoch. In a []txn log,
// transaction number i is at index i-1. Independently created transactions have different IDs.
type txn struct{ epoch, id uint64 }

type phase int

const (
	follower  phase = iota
	preVoting       // asking the other voters whether this host could win a Raft election
	voting          // requesting votes in a Raft election
	// In the proposing phase, this host has won the Raft election but is not yet the database primary. It has
	// appended a log entry to apply for that role, and is waiting for the entry to commit.
	proposing
	collecting // candidate for primary, waiting for the voters' log positions
	promoting  // waiting for the promotion to commit and the lease to be granted
	leading    // acting as primary
)

const voterID = "voter-v"

func name(id int) string { return [...]string{"a", "b"}[id] }

// host is a minimal model of package cluster on one host.
type host struct {
	w          *world
	id         int
	rate       float64
	off, skew  time.Duration // off and skew are the offsets of the host's lease clock and wall clock from simulated time
	up         bool
	generation int
	frozen     time.Duration

	// Persistent state.
	term, voteTerm uint64
	vote           string
	log            []archivevoter.Entry
	promised       uint64
	data           []txn
	synced         int

	// The open flag is true if the databases have been made writable. After a crash of lsnode, the flag stays
	// set until lsnode restarts or the guard process makes the databases read-only.
	open bool
	// deadline is the time at which the databases become read-only unless the lease is renewed.
	deadline time.Duration

	// Volatile state.
	voter  *lease.Voter
	holder *lease.Holder
	phase  phase
	commit int
	// lastBeat is the time at which a follower's election timeout started, normally when the leader's last
	// heartbeat arrived.
	lastBeat time.Duration
	// heard is the send time of the latest request that the other host responded to, or initially this host's
	// start time.
	heard   time.Duration
	nextTry time.Duration
	phaseAt time.Duration
	// A candidate for primary must stop its local writers before it reads its own log position. This field is
	// the time at which that simulated step finishes.
	ready        time.Duration
	attempt      int
	epoch        uint64 // epoch in which this host is primary or a candidate for primary
	peerYes      bool
	archiveYes   bool
	selfYes      bool
	peerMatch    int // Raft entries replicated to the other host in this term
	archiveMatch int
	best         []txn
	// A primary writes its lease to the object store to block a takeover. mayHoldClaim is true if this host may
	// have such an entry to erase. The flag is set before the write and cleared after the erase. It is not
	// persistent, so a restart also clears it.
	mayHoldClaim bool
	// archiveSent is when this host, as Raft leader, last sent its log to the object store.
	archiveSent time.Duration
	// archiveNext is the earliest time at which askArchive may contact the object store again after a failed or
	// rejected request.
	archiveNext    time.Duration
	peerDurable    int // number of transactions durable on the other host in this epoch
	archiveDurable int
	ackedTo        int
	viaArchive     bool

	// busy is true while this host is updating the voting state in the object store. known is true if reg, the
	// host's cached copy of that state, can be used without rereading it.
	busy, known bool
	reg         register
	claimed     time.Duration
	rival       archivevoter.Rival
	// sent is the ID of the last conditional write that this host sent to the object store.
	sent string
}

func (h *host) clock() time.Duration { return time.Duration(float64(h.w.now)*h.rate) + h.off }
func (h *host) wall() time.Duration  { return h.w.now + h.skew }
func (h *host) other() *host         { return h.w.hosts[1-h.id] }
func (h *host) writable() bool       { return h.open && h.clock() < h.deadline }

// run calls a callback that this host scheduled earlier. The integer identifies the run of the simulated
// process that scheduled it. The callback is dropped if the process has crashed since then, and postponed if
// the process is frozen.
func (h *host) run(life int, do func()) {
	switch {
	case h.generation != life || !h.up:
	case h.frozen > h.w.now:
		h.w.after(h.frozen-h.w.now, func() { h.run(life, do) })
	default:
		do()
	}
}

// after schedules the do function to run when d has passed on the host's clock. A crash of the host cancels the
// call.
func (h *host) after(d time.Duration, do func()) {
	life := h.generation
	h.w.after(time.Duration(float64(d)/h.rate), func() { h.run(life, do) })
}

func (h *host) start() {
	*h = host{
		// Copy only the state that survives a restart. The databases always start read-only, so h.open is reset
		// to false.
		w: h.w, id: h.id, rate: h.rate, off: h.off, skew: h.skew, up: true, generation: h.generation + 1,
		term: h.term, voteTerm: h.voteTerm, vote: h.vote, log: h.log, promised: h.promised, data: h.data, synced: h.synced,
	}
	h.voter = lease.NewVoter(hosts, h.promised, h.clock())
	h.lastBeat, h.heard = h.clock(), h.clock()
	h.w.tracef("host %d starts: term %d, %d entries, %d transactions", h.id, h.term, len(h.log), len(h.data))
	h.after(h.w.between(1*ms, 50*ms), h.tick)
}

// crash kills the simulated lsnode process. If wholeHost is set, unsynced data is lost too. Otherwise the guard
// process survives and makes the databases read-only after a short delay. If this host was primary, the guard
// then notifies the other host.
func (h *host) crash(wholeHost bool) {
	h.w.tracef("host %d crashes, whole=%v", h.id, wholeHost)
	epoch, wasPrimary := h.epoch, h.phase == leading
	h.up = false
	h.generation++
	if wholeHost {
		h.open, h.deadline = false, 0
		h.data = h.data[:h.synced:h.synced]
		return
	}
	life := h.generation
	h.w.after(h.w.between(1*ms, 40*ms), func() {
		if h.generation != life {
			return
		}
		h.open = false
		if wasPrimary {
			h.send(func(p *host) { p.hearFenced(epoch) })
		}
	})
}

// send delivers a message to the other host. It may be delayed, duplicated or lost.
func (h *host) send(do func(p *host)) {
	w, p := h.w, h.other()
	if w.cut[0] || w.chance(w.loss) {
		return
	}
	for range 1 + w.rand.IntN(16)/15 {
		d := w.between(0, 3*ms)
		if w.calmAt == 0 && w.chance(0.03) {
			d = w.between(5*ms, 1500*ms)
		}
		w.after(d, func() {
			if p.up {
				p.run(p.generation, func() { do(p) })
			}
		})
	}
}

func (h *host) hearFenced(epoch uint64) {
	if epoch > h.voter.FencedUpTo() {
		h.voter.Fenced(epoch)
		if h.phase == follower {
			// The primary has stopped writing. Backdate its last heartbeat, so that this host campaigns without
			// waiting.
			h.lastBeat = h.clock() - hosts.Lease
		}
	}
}

// atLeastAsNew reports whether Raft log a is at least as up to date as b.
func atLeastAsNew(a, b []archivevoter.Entry) bool {
	ra, rb := archivevoter.Raft{Entries: a}, archivevoter.Raft{Entries: b}
	_, ta := ra.Last()
	_, tb := rb.Last()
	return ta > tb || ta == tb && len(a) >= len(b)
}

// ahead reports whether transaction log a is further advanced than b: it ends in a later epoch, or ends in the
// same epoch and is longer.
func ahead(a, b []txn) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) > len(b)
	}
	x, y := a[len(a)-1].epoch, b[len(b)-1].epoch
	return x > y || x == y && len(a) > len(b)
}

// newest returns the epoch of the latest primary according to this host's committed Raft entries, or 0 if they
// name no primary.
func (h *host) newest() uint64 {
	for _, e := range slices.Backward(h.log[:min(h.commit, len(h.log))]) {
		if e.Data[0] == promotion {
			return epochOf(e)
		}
	}
	return 0
}

// handlePositionRequest reports whether this host votes for a candidate for primary. A vote tells the candidate
// this host's log position. That position must be final, so the host also promises to reject commits from
// epochs below the candidate's.
func (h *host) handlePositionRequest(epoch, term uint64) bool {
	if h.phase == collecting && h.clock() < h.ready || !h.voter.Ask(h.clock(), epoch, term).Answer {
		return false
	}
	h.promised = max(h.promised, epoch)
	if h.clock() >= h.deadline { // the lease has expired, so the databases are read-only by now
		h.open = false
	}
	return true
}

func (h *host) setTerm(t uint64) {
	if t > h.term {
		h.term = t
		if h.phase != follower {
			h.stepDown("a higher term")
		}
	}
}

// until returns the lease deadline, or 0 if there is no lease.
func (h *host) until() time.Duration {
	if h.holder == nil {
		return 0
	}
	return h.holder.Until()
}

func (h *host) publish() {
	if h.open {
		h.deadline = h.until()
	}
}

// stepDown returns the host to the follower phase. If the host was primary, its databases become read-only
// after a delay.
func (h *host) stepDown(why string) {
	w := h.w
	w.tracef("host %d steps down from phase %d, epoch %d: %s", h.id, h.phase, h.epoch, why)
	was, epoch := h.phase, h.epoch
	h.phase = follower
	h.attempt++
	h.nextTry = h.clock() + w.between(50*ms, 500*ms)
	h.lastBeat = h.clock()
	if was != leading {
		return
	}
	if w.rules.openFreed {
		h.release(epoch)
	}
	closing := w.between(0, 40*ms)
	if w.chance(0.1) {
		// Sometimes an application's open transaction delays making the databases read-only.
		closing = w.between(40*ms, 1500*ms)
	}
	h.after(closing, func() {
		// Sometimes the attempt to make the databases read-only fails. They then stay writable until the lease
		// expires.
		if w.chance(0.1) || w.fencingFails {
			if w.rules.shortWait {
				h.voter = lease.NewVoter(hosts, h.promised, h.clock()-time.Hour)
			} else {
				h.voter.Deposed(h.clock())
			}
			w.tracef("host %d could not close its databases", h.id)
			return
		}
		h.open = false
		h.voter.Fenced(epoch)
		h.send(func(p *host) { p.hearFenced(epoch) })
		h.release(epoch)
	})
}

// release erases the record of this host's lease from the object store, so that the other host need not wait
// for the lease to expire. It does nothing if this host is busy with another store request.
func (h *host) release(epoch uint64) {
	if !h.mayHoldClaim || h.busy {
		return
	}
	if h.holder != nil && !h.w.rules.countFreed {
		h.holder.Strike(voterID)
		h.publish()
	}
	h.updateRecord(func(r *archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict) {
		next, v := r.Release(name(h.id), epoch)
		if next != nil && h.w.rules.dropEarly {
			next.Held = nil
		}
		return next, v
	}, func(_ archivevoter.Verdict, ok bool, _ archivevoter.Record, _ time.Duration) {
		if ok {
			h.mayHoldClaim = false
			h.w.tracef("host %d has released the archive", h.id)
		}
	})
}

// tick runs the host's periodic work, about ten times per second.
func (h *host) tick() {
	h.after(h.w.between(renewal*8/10, renewal*11/10), h.tick)
	now := h.clock()
	h.synced = len(h.data)
	silent := now-h.heard > silence
	switch h.phase {
	case follower:
		if h.open && now >= h.deadline { // the lease has expired, so the databases are read-only by now
			h.open = false
		}
		if now-h.lastBeat >= hosts.Lease-hosts.Margin && now >= h.nextTry && !h.open {
			h.campaign(false)
		}
		return
	case leading:
		if now >= h.until() {
			h.stepDown("the lease is over")
			return
		}
		if h.w.chance(0.8) {
			h.w.txns++
			h.data = append(h.data, txn{h.epoch, h.w.txns})
		}
	}
	h.askPeer()
	if h.phase >= promoting {
		h.renewSelf()
	}
	if h.phase == leading && !silent {
		h.after(silence/3, func() {
			if now := h.clock(); h.phase == leading && now-h.heard > silence && now < h.until() {
				h.askArchive(now)
			}
		})
	}
	if silent || h.w.rules.localYes && h.phase != leading {
		h.askArchive(now)
	} else if h.mayHoldClaim && h.phase == leading && h.holder.Fresh(name(1-h.id), now) {
		h.release(h.epoch)
	}
	// The host abandons its attempt to become primary if one phase takes too long. The Raft election phases get
	// this short timeout, and later phases a longer one.
	timeout := 700 * ms
	if h.phase >= proposing {
		timeout = 6000 * ms
	}
	if h.busy && h.phase < proposing {
		timeout += 2 * h.w.requestTimeout()
	}
	if h.phase < leading && now > h.phaseAt+timeout+h.w.between(0, timeout) {
		h.stepDown("it takes too long")
	}
}

// renewSelf asks this host's own voter to renew the lease, under the same rules as any other request. The
// cluster's three voters are the two hosts and a tie-breaker in the object store.
func (h *host) renewSelf() {
	if h.voter.Renew(h.clock(), h.epoch, hosts.Lease) {
		h.holder.Answered(name(h.id), h.clock())
		h.publish()
	}
}

const always = math.MaxUint64
