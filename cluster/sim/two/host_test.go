package two

import (
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// Kinds of Raft entries. An entry's data is the kind, the host and the epoch.
const (
	candidacy = 1
	promotion = 2
)

func entry(term uint64, kind byte, host int, epoch uint64) archivevoter.Entry {
	return archivevoter.Entry{Term: term, Data: []byte{kind, byte(host), byte(epoch >> 8), byte(epoch)}}
}

func epochOf(e archivevoter.Entry) uint64 { return uint64(e.Data[2])<<8 | uint64(e.Data[3]) }

// txn is a transaction, or the marker that a new primary logs at the start of its epoch. Transaction i is
// at index i-1 of a log. Independently created transactions have different IDs.
type txn struct{ epoch, id uint64 }

type phase int

const (
	follower   phase = iota
	preVoting        // asking the other voters whether this host could win a Raft election
	voting           // requesting votes in a Raft election
	proposing        // Raft leader, waiting for its candidacy for primary to be committed
	collecting       // candidate for primary, waiting for the voters' log positions
	promoting        // waiting for the promotion to commit and the lease to be granted
	leading          // primary
)

const voterID = "voter-v"

func name(id int) string { return [...]string{"a", "b"}[id] }

// host is a minimal model of package cluster on one host.
type host struct {
	w          *world
	id         int
	rate       float64
	off, skew  time.Duration // offsets of the lease clock and of the wall clock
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

	// State of the guard, a watchdog process that closes the databases to writers. It survives a crash of
	// lsnode.
	open     bool
	deadline time.Duration // the time at which the guard closes the databases to writers unless the lease is renewed

	// Volatile state.
	voter  *lease.Voter
	holder *lease.Holder
	phase  phase
	commit int
	// time from which a follower measures the leader's silence; normally that of the last heartbeat
	lastBeat       time.Duration
	heard          time.Duration // send time of the latest request that the other host responded to
	nextTry        time.Duration
	phaseAt        time.Duration
	ready          time.Duration // when a candidate will have closed its databases to writers
	attempt        int
	epoch          uint64 // epoch of this host's candidacy
	peerYes        bool
	archiveYes     bool
	selfYes        bool
	peerMatch      int // Raft entries replicated to the other host in this term
	archiveMatch   int
	best           []txn
	mayHoldClaim   bool          // the archive voter's record may still hold this host's lease claim
	archiveSent    time.Duration // when this host, as leader, last sent a write of the archive voter's record
	archiveNext    time.Duration // earliest time for the next request to the archive
	peerDurable    int           // number of transactions durable on the other host in this epoch
	archiveDurable int
	ackedTo        int
	viaArchive     bool

	// State of the archive voter logic that runs on this host.
	busy, known bool
	reg         register
	claimed     time.Duration
	rival       archivevoter.Rival
	sent        string // ID of this host's last write of the archive voter's record
}

func (h *host) clock() time.Duration { return time.Duration(float64(h.w.now)*h.rate) + h.off }
func (h *host) wall() time.Duration  { return h.w.now + h.skew }
func (h *host) other() *host         { return h.w.hosts[1-h.id] }
func (h *host) writable() bool       { return h.open && h.clock() < h.deadline }

// run calls the given function if the process with the given start count is still running. If the process
// is frozen, the call is deferred.
func (h *host) run(life int, do func()) {
	switch {
	case h.generation != life || !h.up:
	case h.frozen > h.w.now:
		h.w.after(h.frozen-h.w.now, func() { h.run(life, do) })
	default:
		do()
	}
}

// after schedules do to run when d has passed on the host's clock.
func (h *host) after(d time.Duration, do func()) {
	life := h.generation
	h.w.after(time.Duration(float64(d)/h.rate), func() { h.run(life, do) })
}

func (h *host) start() {
	*h = host{
		// The open field stays false, because a starting host closes its databases to writers.
		w: h.w, id: h.id, rate: h.rate, off: h.off, skew: h.skew, up: true, generation: h.generation + 1,
		term: h.term, voteTerm: h.voteTerm, vote: h.vote, log: h.log, promised: h.promised, data: h.data, synced: h.synced,
	}
	h.voter = lease.NewVoter(hosts, h.promised, h.clock())
	h.lastBeat, h.heard = h.clock(), h.clock()
	h.w.tracef("host %d starts: term %d, %d entries, %d transactions", h.id, h.term, len(h.log), len(h.data))
	h.after(h.w.between(1*ms, 50*ms), h.tick)
}

// crash kills the process. If wholeHost is set, unsynced data is lost too. Otherwise the guard, a watchdog
// process, closes the databases to writers. If this host was primary, the guard also notifies the other host.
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

// ahead reports whether a ends at a more advanced position than b.
func ahead(a, b []txn) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) > len(b)
	}
	x, y := a[len(a)-1].epoch, b[len(b)-1].epoch
	return x > y || x == y && len(a) > len(b)
}

// newest returns the epoch of the newest promotion that this host knows to be committed.
func (h *host) newest() uint64 {
	for _, e := range slices.Backward(h.log[:min(h.commit, len(h.log))]) {
		if e.Data[0] == promotion {
			return epochOf(e)
		}
	}
	return 0
}

// handlePositionRequest reports whether the host may give its log position to a candidate for primary. If
// so, it records the host's promise to reject lower epochs.
func (h *host) handlePositionRequest(epoch, term uint64) bool {
	if h.phase == collecting && h.clock() < h.ready || !h.voter.Ask(h.clock(), epoch, term).Answer {
		return false
	}
	h.promised = max(h.promised, epoch)
	if h.clock() >= h.deadline { // the guard has closed the databases by now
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

// stepDown returns the host to the follower phase. A primary's databases are fenced after a delay.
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
		closing = w.between(40*ms, 1500*ms) // Sometimes an application's open transaction delays closing the databases.
	}
	h.after(closing, func() {
		if w.chance(0.1) { // Sometimes closing the databases fails. The guard then closes them at the lease deadline.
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

// release withdraws this host's lease claim from the archive voter's record.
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
		if h.open && now >= h.deadline { // the guard has closed the databases by now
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
	timeout := 700 * ms // how long a phase may take before the host gives up; extended below for the slower cases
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

// renewSelf asks this host's own voter to renew the lease. That voter applies the same rules as to a remote
// primary.
func (h *host) renewSelf() {
	if h.voter.Renew(h.clock(), h.epoch, hosts.Lease) {
		h.holder.Answered(name(h.id), h.clock())
		h.publish()
	}
}

const always = math.MaxUint64
