// The post-quantum key exchange would take a tenth of a random life's CPU time.
//go:debug tlsmlkem=0

package daemon

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var (
	lifeCount = flag.Uint64("lives", 0, "number of lives in TestRandomLives; the default depends on the tier")
	lifeSeed  = flag.Uint64("lives.seed", 1, "seed of the first life in TestRandomLives")
)

// TestRandomLives draws clusters, faults and operator commands, and checks safety and liveness throughout. A seed
// fixes the draws but not the scheduling, so repeat a failed life with -lives 1 -lives.seed SEED -count 20.
//
// Each life has two to five nodes with round trips of 1 to 600 ms. An oracle outside the databases checks that:
//   - at most one host accepts writes, and every replica is always in a committed state;
//   - no synced or archived commit is lost, and other lost commits are quarantined;
//   - a connected quorum with the data and a promotable node accepts a write within a bounded time and eight
//     epochs;
//   - the health check passes once the cluster has settled, and fails while backups have stopped, as they do at the end;
//   - a healthy cluster holds no election, and its replicas and archive converge;
//   - no database file makes an invalid state transition.
//
// A power failure discards unsynced writes to the logs and WALs. The nodes have no guard, and their clocks agree.
func TestRandomLives(t *testing.T) {
	t.Parallel()
	count := testenv.ByTier[uint64](2, 24, 200)
	if *lifeCount > 0 {
		count = *lifeCount
	}
	for seed := *lifeSeed; seed < *lifeSeed+count; seed++ {
		virtualtest.RunSub(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			trip := draw(r, 1, 1, 5, 20, 80, 150, 300, 600) * int(time.Millisecond)
			l := &randomLife{life: newLife(t, time.Duration(trip)), rand: r}
			l.examine(seed)
			l.live()
		})
	}
}

type randomLife struct {
	*life
	rand     *rand.Rand
	events   int           // since the cluster was last healthy
	commands []func() bool // whether each operator command has ended
}

func draw[T any](r *rand.Rand, from ...T) (one T) {
	if i := r.Uint32(); len(from) > 0 {
		one = from[i%uint32(len(from))]
	}
	return one
}

func (l *randomLife) chance(percent int) bool { return l.rand.IntN(100) < percent }

func (l *randomLife) live() {
	l.build()
	for round := range 3 {
		if round > 0 && (l.chance(40) || !l.mustServe()) {
			l.settle()
		}
		// These faults are most revealing in a healthy cluster, and if no further fault hides their outcome.
		if l.events == 0 && l.chance(25) {
			draw(l.rand, l.blackoutAfterSync, l.failOverTwice, l.failOverTwice, l.killAtPromotion)()
			l.events++
			l.checkLiveness()
			continue
		}
		for range 1 + l.rand.IntN(3) {
			l.pass(draw[time.Duration](l.rand, 0, 1, 3, 10, 25) * lifeStep)
			draw(l.rand, l.crash, l.crash, l.terminate, l.blackout, l.restart, l.partition, l.partition, l.loseFile,
				l.join, l.remove, l.switchover, l.create, l.delete, l.blackoutAfterSync, l.failOverTwice)()
			l.events++
		}
		l.checkLiveness()
		l.checkStoppedBackupsReported()
	}
	l.settle()
	l.checkCalm(5 * time.Second)
	l.checkHealthPasses()
	l.audit()
	l.stopBackups()
}

// build starts two to five hosts.
func (l *randomLife) build() {
	l.base.Timing = draw(l.rand, "auto", "auto", "wan")
	if l.chance(25) && l.roundTrip <= 5*time.Millisecond {
		l.base.Timing = "lan"
	}
	l.note("round trip %v, timing %s", l.roundTrip, l.base.Timing)
	size := draw(l.rand, 2, 3, 3, 3, 4, 5)
	if votes := size == 2 && l.chance(80); votes || l.chance(20) {
		l.useArchive(votes)
	}
	l.addHost(Config{Priority: l.rand.IntN(3)})
	l.repair()
	for len(l.hosts) < size {
		if len(l.hosts) == 2 && !l.hosts[1].cfg.Nonvoter && l.chance(20) {
			l.addHost(Config{Witness: true})
		} else {
			l.join()
		}
	}
	l.repair()
}

// settle repairs the cluster and repeats the commands that faults have interrupted, as an operator would.
func (l *randomLife) settle() {
	l.events = 0
	l.repair()
	for pending, rounds := true, 0; pending; rounds++ {
		for _, ended := range l.commands {
			l.await("a command ends", ended)
		}
		if len(l.commands) > 0 {
			l.repair()
		}
		l.commands = nil
		s := l.primary.node().cluster.State()
		for _, h := range l.where(isLeaving) {
			l.removeHost(h)
		}
		for _, d := range l.databases {
			if _, deleted := s.Deleted[d.name]; d.doomed && !deleted {
				l.deleteDatabase(d)
			}
		}
		if pending = len(l.commands) > 0; pending && rounds == 5 {
			l.fail("a command keeps failing in a healthy cluster")
		}
	}
}

// command sends an operator's command to the primary, without waiting for the result.
func (l *randomLife) command(what string, do func(context.Context, *Node) error) {
	l.note("%s", what)
	n := l.primary.node()
	l.commands = append(l.commands, l.background(func(ctx context.Context) {
		err := do(ctx, n)
		fmt.Fprintln(&l.log, "====", l.clock(), what, "returned", err)
	}))
}

func (l *randomLife) hasPrimary() bool {
	return l.primary != nil && l.primary.running() && l.primary.node() != nil
}

// victim returns a running host, preferably the primary, or nil.
func (l *randomLife) victim() *lifeHost {
	h := draw(l.rand, l.where((*lifeHost).running)...)
	if l.chance(50) && l.hasPrimary() {
		return l.primary
	}
	return h
}

func (l *randomLife) crash() {
	if h := l.victim(); h != nil {
		if l.crashHost(h); l.chance(25) {
			h.start()
		}
	}
}

// crashHost kills a node, silences its host, or cuts the host's power.
func (l *randomLife) crashHost(h *lifeHost) {
	if l.chance(40) {
		h.losePower(l.rand)
	} else {
		h.crash(l.chance(30))
	}
}

func (l *randomLife) terminate() {
	if h := l.victim(); h != nil {
		h.terminate()
	}
}

func (l *randomLife) restart() {
	if h := draw(l.rand, l.where(func(h *lifeHost) bool { return !h.running() })...); h != nil {
		h.start()
	}
}

// blackout cuts the power of all hosts. One may lose files, and one may stay down.
func (l *randomLife) blackout() { l.blackoutWithout(draw(l.rand, l.victim(), l.victim(), nil)) }

func (l *randomLife) blackoutWithout(dead *lifeHost) {
	for _, h := range l.members() {
		h.losePower(l.rand)
	}
	if l.chance(60) && (dead == nil || l.events == 0) { // see loseFile: the dead host is no spare
		l.loseFile()
	}
	for _, h := range l.where(func(h *lifeHost) bool { return h != dead }) {
		h.start()
	}
}

// catchSync lets time pass until the moment at which a sync confirms a new commit, and reports whether one did.
func (l *randomLife) catchSync() bool {
	app := l.databases[0]
	next := len(app.commits)
	return l.hasPrimary() && l.catch(3*time.Second+4*l.roundTrip, func() bool {
		return slices.ContainsFunc(app.commits[next:], func(c *lifeCommit) bool { return c.safe.Load() })
	})
}

// blackoutAfterSync cuts the power as soon as a commit is confirmed, and the primary stays down. The followers' disks
// are slower than the network, so a premature acknowledgement would arrive before its fsync has ended.
func (l *randomLife) blackoutAfterSync() {
	primary := l.primary
	followers := l.where(func(h *lifeHost) bool { return h != primary })
	for _, h := range followers {
		h.disk.latency.Store(int64(l.roundTrip + 5*time.Millisecond))
	}
	confirmed := l.catchSync()
	for _, h := range followers {
		h.disk.latency.Store(0)
	}
	if confirmed {
		l.blackoutWithout(primary)
	}
}

// failOverTwice lets a primary fail, and then its successor before the cluster has settled. Some followers lag, and the
// first primary has unreplicated commits. It returns for the second election, in which it may be the only voter with the
// last synced commit.
func (l *randomLife) failOverTwice() {
	// The files of both primaries diverge. If the third host has lost its file, an operator must choose one of them.
	if !l.hasPrimary() || !l.intact() {
		return
	}
	first, epoch := []*lifeHost{l.primary}, uint64(l.term.Epoch)
	others := l.where(func(h *lifeHost) bool { return h != l.primary })
	l.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	lagging := slices.DeleteFunc(slices.Clone(others), func(h *lifeHost) bool { return !slices.Contains(l.voters, h.id) })
	lagging = lagging[:min(len(lagging), (len(l.voters)-1)/2)]
	if l.chance(90) {
		l.cut(first, lagging)
		l.catchSync()
	}
	l.cut(first, others)
	l.cut(others, first)
	l.pass((stepsPerUse + 3) * lifeStep) // until a further commit is in the log
	// A first primary that keeps running discards its tail before the second election. A restarted one still has it.
	if l.chance(60) && first[0].running() {
		l.crashHost(first[0])
	}
	successor := l.catchSuccessor(epoch)
	if successor == nil {
		return
	}
	l.note("heal the network")
	l.net.Heal()
	if l.chance(70) {
		l.crashHost(successor)
	} else {
		rest := l.where(func(h *lifeHost) bool { return h != successor })
		l.cut([]*lifeHost{successor}, rest)
		l.cut(rest, []*lifeHost{successor})
	}
	if !first[0].running() {
		first[0].start()
	}
}

// catchSuccessor lets time pass until a random stage of the failover from an epoch: the candidacy, the promotion or
// the first round trips of the new term. It returns the host that is taking over, or nil if there is none.
func (l *randomLife) catchSuccessor(epoch uint64) (successor *lifeHost) {
	stage := draw(l.rand, "candidacy", "promotion", "promotion", "promotion", "term")
	l.catch(10*time.Second+20*l.roundTrip, func() bool {
		for _, h := range l.hosts {
			if n := h.node(); n != nil && h.running() {
				s := n.cluster.State()
				if s.Primary.Node == h.id && s.Primary.Epoch > epoch || stage == "candidacy" && s.Epoch > epoch {
					successor = h
				}
			}
		}
		return successor != nil
	})
	if successor == nil {
		return nil
	}
	if stage == "term" {
		end := time.Now().Add(draw[time.Duration](l.rand, 1, 2, 4, 8) * l.roundTrip)
		l.catch(l.patience(), func() bool { return time.Now().After(end) })
	}
	l.note("%s has reached its %s", successor, stage)
	if !successor.running() {
		return nil
	}
	return successor
}

// partition separates one or two hosts from the others or from one other, in one direction or both.
func (l *randomLife) partition() {
	one, two := l.victim(), draw(l.rand, l.members()...)
	if one == nil {
		return
	}
	few := []*lifeHost{one}
	if l.chance(20) && two != one {
		few = append(few, two)
	}
	rest := l.where(func(h *lifeHost) bool { return !slices.Contains(few, h) })
	if l.chance(15) && slices.Contains(rest, two) {
		rest = []*lifeHost{two}
	}
	direction := draw(l.rand, "both", "both", "out", "in")
	if direction != "in" {
		l.cut(few, rest)
	}
	if direction != "out" {
		l.cut(rest, few)
	}
	if l.chance(50) && l.archive != nil {
		l.note("cut %s from the archive: %s", one, direction)
		if direction == "in" {
			l.net.Cut(storeIP, one.ip)
		} else {
			l.net.Cut(one.ip, storeIP)
		}
	}
}

// intact reports whether every member that stores databases has a file of each.
func (l *randomLife) intact() bool {
	return !slices.ContainsFunc(l.databases, func(d *lifeDatabase) bool {
		return d.live() && len(l.where(func(h *lifeHost) bool { return !h.cfg.Witness && d.seen[h] == nil })) > 0
	})
}

// loseFile removes one or all databases of a host, if other voters have them. A sole voter would wait for its file.
func (l *randomLife) loseFile() {
	h := draw(l.rand, l.where(func(h *lifeHost) bool { return !h.cfg.Witness })...)
	lost := slices.DeleteFunc(slices.Clone(l.databases), func(d *lifeDatabase) bool { return !d.live() })
	if one := draw(l.rand, lost...); l.chance(50) {
		lost = []*lifeDatabase{one}
	}
	// After a fault, the file of one other voter may have diverged, and its log may lack the pages to undo that.
	spares := len(l.where(func(o *lifeHost) bool { return o != h && !o.cfg.Witness && slices.Contains(l.voters, o.id) }))
	if len(l.voters) >= 3 && (spares > 1 || l.events == 0) && l.intact() && len(l.commands) == 0 {
		l.loseFiles(h, lost...)
	}
}

func (l *randomLife) join() {
	flags := draw(l.rand, Config{}, Config{}, Config{Priority: 1}, Config{Priority: 2}, Config{NoPromote: true},
		Config{NoPromote: true}, Config{Nonvoter: true})
	near := draw(l.rand, l.hosts...)
	if len(l.members()) == 5 {
		return
	}
	if h := l.addHost(flags); l.chance(30) {
		l.note("%s is near %s", h, near)
		l.net.SetRoundTrip(h.ip, near.ip, time.Millisecond)
	}
}

// remove removes a follower, dead or alive.
func (l *randomLife) remove() {
	h := draw(l.rand, l.where(func(h *lifeHost) bool { return h != l.primary && h.id != "" })...)
	// A database that no sync has confirmed may exist only on that host, and would stay a problem.
	unconfirmed := slices.ContainsFunc(l.databases, func(d *lifeDatabase) bool {
		return !d.live() && !d.doomed && d.commits[0].host == h
	})
	if h != nil && !unconfirmed && l.hasPrimary() && l.intact() && len(l.members()) > 2 && len(l.where(isLeaving)) == 0 {
		l.removeHost(h)
	}
}

func (l *randomLife) removeHost(h *lifeHost) {
	h.leaving = true
	if h == l.primary {
		l.command(h.cfg.Name+" leaves", func(ctx context.Context, n *Node) error { return n.Leave(ctx) })
		return
	}
	l.command("remove "+h.cfg.Name, func(ctx context.Context, n *Node) error { return n.Remove(ctx, h.cfg.Name) })
}

func (l *randomLife) switchover() {
	if to := draw(l.rand, "", draw(l.rand, l.members()...).cfg.Name); l.hasPrimary() {
		l.command(fmt.Sprintf("switchover to %q", to), func(ctx context.Context, n *Node) error { return n.Switchover(ctx, to) })
	}
}

func (l *randomLife) create() {
	if l.hasPrimary() {
		l.createDatabase(l.primary, fmt.Sprint("tenant", len(l.databases)))
	}
}

func (l *randomLife) delete() {
	if len(l.databases) == 1 {
		l.create()
		l.pass(time.Second + 6*l.roundTrip)
	}
	if d := draw(l.rand, l.databases[1:]...); d != nil && d.live() && l.hasPrimary() {
		l.deleteDatabase(d)
	}
}

func (l *randomLife) deleteDatabase(d *lifeDatabase) {
	d.doomed = true
	l.command("delete "+d.name, func(ctx context.Context, n *Node) error { _, err := n.registrar.Delete(ctx, d.name); return err })
}
