package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// levelRules lists the safety rules of adaptive timing. Each true field disables one, with the effect
// described next to it.
type levelRules struct {
	unstated       bool // a voter waits only for its own timing level's lease duration, even if it granted a longer one
	creditCurrent  bool // the primary counts a grant with its current timing level's duration, not the one it requested
	creditAsked    bool // the primary assumes the requested lease, although the voter granted less
	creditMargin   bool // the primary always uses the shortest lease's safety margin, even for a longer lease
	grantEarly     bool // a voter grants a longer lease before that duration is stored on disk
	grantUnstored  bool // a voter grants a longer lease although storing that duration on disk failed
	grantLowering  bool // a voter still grants long leases while it is writing a shorter maximum duration to disk
	settingUnsaved bool // a lease duration set with --timing is not stored on disk
	// a restarted voter waits only for its configured lease duration, not for the maximum stored on disk
	shortStartWait bool
	// a deposed primary waits only for its configured lease duration, not for the maximum stored on disk
	shortDeposed  bool
	askUnrecorded bool // a primary requests a longer lease than the maximum duration stored on its own disk
	// a voter lowers the maximum lease duration on disk before the longer leases that it granted have expired
	lowerPromised bool
	// a restarted voter lowers the maximum lease duration on disk while earlier leases may still be valid
	lowerStarting bool
	// the guard (the watchdog that stops writers) uses the margin of the current timing level, not of the
	// lease that it enforces
	guardMargin bool
	// each host times the archive voter's lease by its own timing level, instead of using fixed values
	archiveFollows bool
	// an older binary starts although the voter may have granted a longer lease than that binary waits for
	oldStarts bool
}

// levelCounts counts events across simulation runs, so that the test can check that the risky situations
// really occur.
type levelCounts struct {
	terms, longTerms, raised, lowered, failedWrites, crashedWrites, shortened, disagreed, refusedStarts int
}

// levelWorld is one simulation run of timing level changes. It borrows the event queue and the network
// faults of [world], and replaces Raft with its two guarantees that matter to leases: each candidacy gets a
// higher epoch, and only the newest candidacy can be promoted. The level changes at arbitrary times, and
// nodes learn of it late or never.
type levelWorld struct {
	*world
	without levelRules
	hosts   []*levelNode
	voters  set
	archive *levelArchive // the archive voter; nil unless there are exactly two hosts
	level   lease.Level   // the cluster's timing level, which hosts learn of late or never
	epoch   uint64        // epoch of the newest candidacy
	term    uint64        // epoch of the newest promotion
	totals  *levelCounts
}

const levelLength = 40 * time.Second

// newLevelWorld returns a simulation with the given number of hosts. If there are two, the archive is the
// third voter.
func newLevelWorld(seed uint64, hosts int, without levelRules, totals *levelCounts) *levelWorld {
	w := &levelWorld{world: &world{rand: rand.New(rand.NewPCG(seed, 4))}, without: without, voters: all(hosts),
		totals: totals}
	w.loss = []float64{0, 0.05, 0.2}[w.rand.IntN(3)]
	w.faultInterval = []time.Duration{300 * ms, 1000 * ms, 3000 * ms}[w.rand.IntN(3)]
	for i := range hosts {
		// Clocks run exactly, or 4% fast or slow, which is nearly all the drift that the lease's safety margin
		// allows.
		w.hosts = append(w.hosts, &levelNode{w: w, i: i, offset: w.between(time.Minute, time.Hour),
			rate: []float64{0.96, 1, 1.04}[w.rand.IntN(3)]})
	}
	if hosts == 2 {
		w.archive, w.voters = new(levelArchive), all(3)
	}
	return w
}

// run runs the simulation and returns the first invariant violation, or "".
func (w *levelWorld) run() string {
	for _, n := range w.hosts {
		n.start()
	}
	w.repeat(w.faultInterval, w.fault)
	w.repeat(4000*ms, w.changeLevel)
	w.repeat(2000*ms, func() { w.anyHost().campaign() })
	for w.violation == "" {
		e := w.events.pop()
		if e.at > levelLength {
			break
		}
		w.now = e.at
		e.do()
	}
	return w.violation
}

// repeat calls the given function at random intervals of at most limit.
func (w *levelWorld) repeat(limit time.Duration, do func()) {
	w.after(w.between(20*ms, limit), func() {
		do()
		w.repeat(limit, do)
	})
}

func (w *levelWorld) anyHost() *levelNode { return w.hosts[w.rand.IntN(len(w.hosts))] }

// delay returns a random duration: up to usual in 90% of the calls, and otherwise up to rare.
func (w *levelWorld) delay(usual, rare time.Duration) time.Duration {
	if w.chance(0.1) {
		return w.between(0, rare)
	}
	return w.between(0, usual)
}

// transmit delivers a message after a random delay, or loses it. That includes a node's messages to itself,
// because its own renewal can be delayed like any other.
func (w *levelWorld) transmit(from, to int, deliver func()) {
	if !w.cut[from][to] && !w.chance(w.loss) {
		w.after(w.delay(3*ms, 900*ms), deliver)
	}
}

// changeLevel sets a random timing level. Half of the changes are followed by a fault.
func (w *levelWorld) changeLevel() {
	w.level = lease.Level(w.rand.IntN(int(lease.LevelWAN) + 1))
	for _, n := range w.hosts {
		if w.chance(0.9) {
			n.after(w.delay(50*ms, 5000*ms), n.learnLevel)
		}
	}
	if w.chance(0.5) {
		w.after(w.between(0, 600*ms), w.fault)
	}
}

// fault crashes a node, breaks or repairs a disk or the network, or ends a term.
func (w *levelWorld) fault() {
	n := w.anyHost()
	switch w.rand.IntN(10) {
	case 0, 1:
		n.restart()
	case 2:
		n.diskFails = w.chance(0.5)
	case 3:
		w.isolatePrimaries()
	case 4: // The primary loses its network and, at the same time, the other hosts reboot.
		w.isolatePrimaries()
		for _, other := range w.hosts {
			if !other.open {
				other.restart()
			}
		}
	case 5:
		for i := range w.voters.size() {
			for j := range w.voters.size() {
				w.cut[i][j] = w.chance(0.3)
			}
		}
	case 6:
		for _, p := range w.hosts {
			if p.open {
				p.endTerm()
			}
		}
	default:
		clear(w.cut[:])
	}
}

// isolatePrimaries disconnects every primary that is open for writes from the other hosts.
func (w *levelWorld) isolatePrimaries() {
	for _, p := range w.hosts {
		for i := range w.hosts {
			if p.open && i != p.i {
				w.cut[p.i][i], w.cut[i][p.i] = true, true
			}
		}
	}
}

// checkOneWriter reports a violation if n and another host may both write. It is called whenever n updates
// the time until which its applications can write.
func (w *levelWorld) checkOneWriter(n *levelNode) {
	for _, other := range w.hosts {
		if other != n && other.mayWrite() && n.mayWrite() {
			w.violate("%s and %s may write at %v", id(other.i), id(n.i), w.now)
		}
	}
}

// TestLevelsKeepOneWriter checks that no two nodes may write at once, and that no node answers a candidate while its
// own applications may write, whatever the levels, settings, crashes and disk failures.
func TestLevelsKeepOneWriter(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		t.Run(fmt.Sprintf("%d hosts", hosts), func(t *testing.T) {
			t.Parallel()
			var c levelCounts
			n := schedules(300)
			for seed := range uint64(n) {
				if v := newLevelWorld(seed, hosts, levelRules{}, &c).run(); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
			}
			t.Logf("%d schedules: %+v", n, c)
			if min(c.terms, c.longTerms, c.raised, c.lowered, c.failedWrites, c.shortened, c.disagreed) < n ||
				min(c.crashedWrites, c.refusedStarts) < n/10 {
				t.Error("the schedules reach too few of the situations that the rules are for")
			}
		})
	}
}

// TestEachLevelRuleIsNeeded disables each safety rule in levelRules in turn and expects an invariant
// violation.
func TestEachLevelRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		hosts   int
		found   uint64 // the first seed that shows the violation
		without levelRules
	}{
		"a renewal states its duration":                   {3, 18, levelRules{unstated: true}},
		"a response is credited with its renewal's lease": {3, 170, levelRules{creditCurrent: true}},
		"a response is credited with the granted lease":   {3, 21, levelRules{creditAsked: true}},
		"a response is credited with that lease's margin": {3, 23, levelRules{creditMargin: true}},
		"the record is durable before the promise":        {3, 724, levelRules{grantEarly: true}},
		"a failed write keeps the shorter lease":          {3, 245, levelRules{grantUnstored: true}},
		"a lower record applies before it is written":     {3, 934, levelRules{grantLowering: true}},
		"an explicit setting is recorded":                 {3, 302, levelRules{settingUnsaved: true}},
		"a restart waits for the record":                  {3, 2, levelRules{shortStartWait: true}},
		"a deposed primary waits for the record":          {3, 62, levelRules{shortDeposed: true}},
		"a primary requests no more than its own record":  {3, 42, levelRules{askUnrecorded: true}},
		"the record outlasts longer promises":             {3, 416, levelRules{lowerPromised: true}},
		"the record outlasts the startup wait":            {3, 214, levelRules{lowerStarting: true}},
		"the guard gets the margin with each deadline":    {3, 0, levelRules{guardMargin: true}},
		"the archive voter's timing is fixed":             {2, 3, levelRules{archiveFollows: true}},
		"an older binary refuses a raised record":         {3, 91, levelRules{oldStarts: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Needed(t, c.found, 20_000, func(seed uint64) string {
				return newLevelWorld(seed, c.hosts, c.without, new(levelCounts)).run()
			})
		})
	}
}
