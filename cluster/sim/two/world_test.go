package two

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/lease"
)

// rules selects the bugs to inject into a simulation run. Each true field breaks one rule or assumption of the
// protocol. The zero value simulates the correct protocol.
type rules struct {
	// noCAS injects a bug: writes to the object store are unconditional instead of compare-and-swap.
	noCAS bool
	// countLost injects a bug: a write to the object store that timed out counts as successful.
	countLost bool
	// localYes injects a bug: a candidate counts the third voter's vote without recording that vote in the
	// shared object store. Both hosts can then count the same vote.
	localYes bool
	// noTerm injects a bug: the third Raft voter, whose state is kept in the object store, forgets its current
	// term and whom it voted for.
	noTerm bool
	// noLogCheck injects a bug: the archive votes for a candidate even if the candidate's Raft log is outdated.
	noLogCheck bool
	// A host that has fallen behind can catch up from a Raft log kept in the object store. blindCopy injects a
	// bug: the host copies that log even if its own log is newer.
	blindCopy bool
	// noWait injects a bug: a host tries to become primary without waiting for the other host's lease, as
	// recorded in the object store, to expire.
	noWait bool
	// storeClock injects a bug: a host judges whether the other host's lease has expired from a wall-clock
	// timestamp in the object store. The correct protocol measures elapsed time on the local clock.
	storeClock bool
	// replyTime injects a bug: a lease renewal counts from when the object store responded, instead of from
	// when the request was sent.
	replyTime bool
	// countFreed injects a bug: the primary still counts the object store's lease grant toward its quorum after
	// erasing that grant. The other host sees no grant in the store, and can take over.
	countFreed bool
	// A primary stores its lease in the object store to keep the other host from taking over. openFreed injects
	// a bug: when stepping down, the primary erases that lease while its databases are still writable.
	openFreed bool
	// A primary stores its lease in the object store to keep the other host from taking over. askEarly injects
	// a bug: when a former primary campaigns again, it erases that lease before its databases are read-only.
	askEarly bool
	// shortWait injects a bug: a former primary helps elect a successor before its own lease has expired,
	// although its databases may still be writable.
	shortWait bool
	// bareData injects a bug: the primary saves commits in the object store and acknowledges them, without
	// checking that it has not been deposed.
	bareData bool
	// forgetData injects a bug: a new primary continues from its own log position even if a voter is further
	// ahead.
	forgetData bool
	// While the other host is unreachable, a primary saves its lease and its commits in the object store.
	// dropEarly injects a bug: erasing the lease also deletes those commits, which the other host may still
	// lack.
	dropEarly bool
	// anyOne injects a bug: a candidate becomes primary without learning the log position of any other voter.
	anyOne bool
	// noBackoff injects a bug: a host does not back off when the other host has just won an election. It
	// requests the tie-breaking vote from the object store anyway. The two hosts can then disrupt each other's
	// elections repeatedly.
	noBackoff bool
	// wildClocks makes the hosts' clock rates differ by more than the lease's safety margin allows.
	wildClocks bool
}

const (
	ms      = time.Millisecond
	renewal = 100 * ms
	silence = 200 * ms
)

var (
	hosts = lease.Timing{Renewal: renewal, Lease: 600 * ms, Margin: 100 * ms}
	// timing configures the lease that a primary renews by writing to the object store while the other host is
	// unreachable. It is shorter than in production, to keep runs short.
	timing = archivevoter.Timing{Renewal: 800 * ms, Lease: 3000 * ms, Margin: 500 * ms}
)

type event struct {
	at  time.Duration
	seq int
	do  func()
}

type queue []event

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(e any)   { *q = append(*q, e.(event)) }
func (q *queue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

// world is the state of one simulation run.
type world struct {
	rules  rules
	rand   *rand.Rand
	now    time.Duration // simulated global time; each host's clock drifts from it
	events queue
	seq    int
	hosts  [2]*host
	store  register
	// contents holds the transaction logs that hosts have sent to the object store, keyed by the ID of each
	// log's last transaction.
	contents map[uint64][]txn
	cut      [3]bool // links that are down: host to host, host 0 to store, host 1 to store
	loss     float64
	slow     bool // the store has high latency
	// A candidate for primary must first stop local applications from writing, because it may have been primary
	// before. The closing field is how long that step takes in the simulation. It delays every attempt to
	// become primary.
	closing time.Duration
	calmAt  time.Duration // when faults stopped, or 0 while they continue
	mark    uint64
	txns    uint64

	// Only directed schedules set these faults.
	lateReply    [2]time.Duration // extra delay of the store's responses to each host
	fencingFails bool             // a deposed primary's databases stay writable until its lease expires

	committed []archivevoter.Entry
	acked     []txn // transactions acknowledged as durable on a quorum, which every later primary must have
	terms     map[uint64]int
	newest    uint64 // epoch of the newest primary
	began     []txn  // the newest primary's transaction log at the time of its promotion
	lastAck   time.Duration
	counts    counts
	violation string
	stuck     string
	trace     func(string)
}

type counts struct{ terms, byBucket, acked, ackedByBucket, liftsStarted, lifted, requests int }

func (w *world) after(d time.Duration, do func()) {
	w.seq++
	heap.Push(&w.events, event{w.now + d, w.seq, do})
}

func (w *world) chance(p float64) bool { return p > 0 && w.rand.Float64() < p }

func (w *world) between(a, b time.Duration) time.Duration {
	return a + time.Duration(w.rand.Int64N(int64(b-a)+1))
}

func (w *world) violate(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
		w.tracef("VIOLATION %s", w.violation)
	}
}

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("%9.3f ", w.now.Seconds()) + fmt.Sprintf(format, args...))
	}
}

// An ending is the fixed set of failures that remains in place during the last part of a simulation run. It
// always leaves at least two of the three voters able to communicate.
type ending int

const (
	allWell     ending = iota
	noStore            // both hosts are up, but the store is unreachable
	onlyFirst          // the second host is permanently down
	onlySecond         // the first host is permanently down
	partitioned        // the hosts are partitioned, and both reach the store
	// oneLink means that the hosts cannot reach each other, and only host 0 can reach the object store.
	oneLink
	endings
)

const calmFor = 24 * time.Second

func newWorld(seed uint64, r rules) *world {
	w := &world{rules: r, rand: rand.New(rand.NewPCG(seed, 7)), terms: map[uint64]int{}, contents: map[uint64][]txn{}}
	w.store = register{version: 1}
	w.loss = []float64{0, 0.02, 0.15}[w.rand.IntN(3)]
	w.slow = w.chance(0.1)
	for i := range w.hosts {
		h := &host{w: w, id: i, rate: 0.94 + 0.12*w.rand.Float64(), off: w.between(time.Minute, time.Hour), skew: w.between(-5*time.Second, 5*time.Second)}
		if r.wildClocks {
			h.rate = 0.7 + (h.rate-0.94)/0.12*0.6
		}
		w.hosts[i] = h
		h.start()
	}
	return w
}

// run runs the simulation to its end or to the first invariant violation, and returns that violation or "".
func (w *world) run() string {
	trouble := w.between(3*time.Second, 11*time.Second)
	end := ending(w.rand.IntN(int(endings)))
	pace := []time.Duration{400 * ms, 1200 * ms, 3000 * ms}[w.rand.IntN(3)]
	var next func()
	next = func() {
		if w.now < trouble {
			w.injectFault()
			w.after(w.between(1*ms, pace), next)
		}
	}
	w.after(w.between(0, 2500*ms), next)
	w.after(trouble, func() { w.calm(end) })
	stop, before := trouble+calmFor, 0
	w.after(stop-4*time.Second, func() { before = w.counts.requests })
	w.runFor(stop - w.now)
	switch {
	case w.violation != "":
	case w.lastAck < stop-3*time.Second:
		w.stuck = fmt.Sprintf("ending %d: the last sync was at %v of %v", end, w.lastAck, stop)
	case end == allWell && w.counts.requests != before:
		w.stuck = fmt.Sprintf("%d requests to the store while all is well", w.counts.requests-before)
	}
	return w.violation
}

// runFor runs the simulation for the given time, or to the first invariant violation.
func (w *world) runFor(d time.Duration) {
	for end := w.now + d; w.violation == "" && w.step(end); {
	}
}

// step runs the next event and checks that at most one host is writable. It returns false if no event is due
// by the given time.
func (w *world) step(end time.Duration) bool {
	if len(w.events) == 0 || w.events[0].at > end {
		return false
	}
	e := heap.Pop(&w.events).(event)
	w.now = e.at
	e.do()
	if w.hosts[0].writable() && w.hosts[1].writable() {
		w.violate("both hosts are writable, in epochs %d and %d", w.hosts[0].epoch, w.hosts[1].epoch)
	}
	return true
}

// injectFault injects or repairs one random fault.
func (w *world) injectFault() {
	h := w.hosts[w.rand.IntN(2)]
	switch w.rand.IntN(12) {
	case 0, 1, 2:
		i := w.rand.IntN(3)
		w.cut[i] = !w.cut[i]
		w.tracef("link %d cut=%v", i, w.cut[i])
	case 3:
		w.cut = [3]bool{}
		w.tracef("links heal")
	case 4, 5, 6, 7:
		if h.up {
			h.crash(w.chance(0.6))
		} else {
			h.start()
		}
	case 8:
		if h.up {
			h.frozen = w.now + w.between(10*ms, 4000*ms)
			w.tracef("host %d hangs until %v", h.id, h.frozen)
		}
	case 9:
		if h.up && h.phase == follower { // force an election regardless of the timers
			h.run(h.generation, func() {
				if h.phase == follower {
					h.campaign(true)
				}
			})
		}
	case 10:
		w.loss = []float64{0, 0.02, 0.15, 0.5}[w.rand.IntN(4)]
	case 11:
		if h.up && h.phase == leading {
			h.run(h.generation, func() {
				if h.phase == leading {
					h.stepDown("asked to")
				}
			})
		}
	}
}

func (w *world) calm(e ending) {
	w.tracef("calm: ending %d", e)
	w.loss, w.calmAt, w.cut = 0, w.now, [3]bool{}
	switch e {
	case noStore:
		w.cut[1], w.cut[2] = true, true
	case partitioned:
		w.cut[0] = true
	case oneLink:
		w.cut[0], w.cut[2] = true, true
	}
	for _, h := range w.hosts {
		dead := e == onlyFirst && h.id == 1 || e == onlySecond && h.id == 0
		h.frozen = min(h.frozen, w.now)
		if dead && h.up {
			h.crash(true)
		} else if !dead && !h.up {
			h.start()
		}
	}
}
