package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// levelRules selects safety rules to disable in the simulation of adaptive timing, which changes the lease
// duration at run time. Each true field injects one bug.
type levelRules struct {
	// The unstated flag injects a bug: a voter honors a lease for less time than it told the primary. It can
	// then help elect a new primary while the old one is still writing.
	unstated bool
	// creditCurrent injects a bug: if the primary's lease duration changes while a renewal is in flight, the
	// primary assumes that the voter granted the new duration.
	creditCurrent bool
	// creditAsked injects a bug: the primary assumes that it got the requested lease duration, even if the
	// voter granted less.
	creditAsked bool
	// creditMargin injects a bug: the primary's safety margin for clock drift does not grow with the lease
	// duration. The primary may then stop writing too late.
	creditMargin bool
	// A voter saves the maximum lease duration that it may grant, so that it can wait out old leases after a
	// crash. grantEarly injects a bug: the voter grants longer leases before the raised maximum is on disk.
	grantEarly bool
	// grantUnstored injects a bug: a voter raises its limit on lease durations although saving the new limit
	// failed. After a crash, it may then underestimate how long its earlier leases last.
	grantUnstored bool
	// grantLowering injects a bug: a voter keeps granting long leases while it saves a lower maximum lease
	// duration. After a crash, it waits only for that lower maximum, and may vote before the long leases
	// expire.
	grantLowering bool
	// settingUnsaved injects a bug: a lease duration set with --timing is not stored on disk.
	settingUnsaved bool
	// On a slow network, a voter may grant leases longer than its configured lease duration. shortStartWait
	// injects a bug: a restarted voter waits only for the configured duration. It can then help elect a new
	// primary while an earlier lease is still valid.
	shortStartWait bool
	// shortDeposed injects a bug: a deposed primary waits only for its configured lease duration before it
	// votes for a successor. Adaptive timing may have given it a longer lease, which is then still valid.
	shortDeposed bool
	// askUnrecorded injects a bug: a primary asks the voters for a longer lease without first saving that
	// duration to its own disk. After a restart, it then does not know how long its old lease may last.
	askUnrecorded bool
	// lowerPromised injects a bug: a voter lowers the maximum lease duration stored on its disk while longer
	// leases that it granted are still valid.
	lowerPromised bool
	// A restarted voter waits out its old leases, using a maximum duration stored on disk. lowerStarting
	// injects a bug: the voter lowers that maximum before the wait is over. After a second restart, it may then
	// vote while an old lease is still valid.
	lowerStarting bool
	// guardMargin injects a bug into the guard, the process that stops writers shortly after a lease expires.
	// The guard's delay should match the expiring lease's duration. With the bug, it matches the node's current
	// timing level, which may have been raised since that lease was granted.
	guardMargin bool
	// In a two-host cluster, the primary can write its lease to the archive to block a takeover. Both hosts
	// must assume the same duration for that lease. This flag injects a bug: each host uses the duration of its
	// own current timing level, so the follower may take over too early.
	archiveFollows bool
	// renewalUnordered injects a bug: a renewal in the archive does not shut out earlier epochs. If the other host has
	// elected the primary, a delayed renewal by the former primary can then overwrite the lease.
	renewalUnordered bool
	// An older lsnode binary ignores the maximum lease duration saved on disk, so it must refuse to start while
	// that maximum is raised. oldStarts injects a bug: the binary starts anyway. It can then help elect a new
	// primary before earlier leases expire.
	oldStarts bool
}

// levelCounts counts events across simulation runs, so that the test can check that the risky situations
// really occur.
type levelCounts struct {
	terms, longTerms, raised, lowered, failedWrites, crashedWrites, shortened, disagreed, refusedStarts int
}

// levelWorld is one simulation run in which the cluster's lease duration changes at arbitrary times. Nodes
// learn of a change late or never.
//
// Raft is reduced to two guarantees: each new candidate gets a higher epoch, and only the newest candidate can
// be promoted.
type levelWorld struct {
	*world
	without levelRules
	hosts   []*levelNode
	voters  set
	// The archive field models the archive voter's record, the object that holds the state of a two-host
	// cluster's tie-breaking voter. It is nil for other cluster sizes.
	archive *levelArchive
	// level selects the cluster's lease duration. Hosts learn of a change late or never.
	level  lease.Level
	epoch  uint64 // highest epoch in which a host has campaigned to become primary
	term   uint64 // epoch of the most recently promoted primary
	totals *levelCounts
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
		// Each host's clock is accurate, 4% slow or 4% fast. That is close to the largest drift that leases
		// tolerate.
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

// repeat calls the given function again and again, at random intervals no longer than the limit argument.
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

// transmit delivers a message after a random delay, or loses it. This includes a node's messages to itself,
// because even a local lease renewal can be delayed.
func (w *levelWorld) transmit(from, to int, deliver func()) {
	if !w.cut[from][to] && !w.chance(w.loss) {
		w.after(w.delay(3*ms, 900*ms), deliver)
	}
}

// changeLevel switches the cluster to a random timing level, which determines the lease duration. Half of the
// changes are followed by a fault.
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

// fault injects one random event. It restarts a host, breaks or repairs a disk or the network, or makes
// primaries step down.
func (w *levelWorld) fault() {
	n := w.anyHost()
	switch w.rand.IntN(10) {
	case 0, 1:
		n.restart()
	case 2:
		n.diskFails = w.chance(0.5)
	case 3:
		w.isolatePrimaries()
	case 4: // Cut the primary off from the other hosts, and restart those hosts at the same time.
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

// checkOneWriter reports an invariant violation if applications may write both on host n and on another host.
// It is called each time n sets a new write deadline from its lease.
func (w *levelWorld) checkOneWriter(n *levelNode) {
	for _, other := range w.hosts {
		if other != n && other.mayWrite() && n.mayWrite() {
			w.violate("%s and %s may write at %v", id(other.i), id(n.i), w.now)
		}
	}
}

// TestLevelsKeepOneWriter checks that no two nodes may write at once while the lease duration changes. It also
// checks that no node votes for a new primary while its own applications may write. The runs include crashes,
// disk failures and changes of the --timing setting.
func TestLevelsKeepOneWriter(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		t.Run(fmt.Sprintf("%d hosts", hosts), func(t *testing.T) {
			t.Parallel()
			var c levelCounts
			seeds := schedules(t, 300)
			n := len(seeds)
			for _, seed := range seeds {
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
		found   uint64 // a seed known to show the invariant violation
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
		"a renewal in the archive shuts out older epochs": {2, 18071, levelRules{renewalUnordered: true}},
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
