package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
)

// archiveWorld simulates several clusters that compete for one archive: an original cluster, and others that
// are later restored from the archive.
//
// It runs the real code that decides which cluster owns the archive. The archived data is reduced to one list
// of positions per epoch.
type archiveWorld struct {
	ctx   context.Context
	rules lifeRules
	rand  *rand.Rand
	store *store.Memory
	// key is the secret that proves ownership of the archive. A newly restored cluster is given this key, just
	// as an operator would supply the current cluster token.
	key      []byte
	dirs     map[uint64]*epochDir // archived data, by epoch
	lives    []*life              // all clusters that have started
	youngest *life                // the last cluster to claim the archive; it may not have started yet
	// restores holds the unfinished attempts to start a new cluster from the archive.
	restores []*bootstrap

	// The terms map records which cluster had a primary in each epoch. It detects a violation in which two of
	// the simulated clusters use the same epoch.
	terms  map[uint64]*life
	before map[state.Position]state.Position // maps each commit to its predecessor
	// A restored cluster derives its starting epoch from a hash of its first node's ID, so that no two clusters
	// use the same epochs. epochRanges holds the hash results of all node IDs generated so far. The simulation
	// rejects a new ID whose hash collides.
	epochRanges map[uint64]bool

	counts    lifeCounts
	violation string
	trace     []string
}

// epochDir models the archive's directory for one epoch. It holds the commits that the epoch's primary has
// archived.
type epochDir struct {
	of *life
	// parent is the earlier epoch whose archived history this epoch continues, or 0 if there is none.
	parent uint64
	// branch is the point at which this epoch forks from its parent epoch, as a count of the commits that the
	// two share.
	branch int
	// log holds the commits archived in this epoch, without those inherited from earlier epochs.
	log []state.Position
}

func newArchiveWorld(ctx context.Context, seed uint64, r lifeRules) *archiveWorld {
	a := &archiveWorld{
		ctx: ctx, rules: r, rand: rand.New(rand.NewPCG(seed, 4)), store: store.NewMemory(nil), key: []byte("key"), dirs: map[uint64]*epochDir{},
		terms: map[uint64]*life{}, before: map[state.Position]state.Position{}, epochRanges: map[uint64]bool{},
	}
	a.youngest = &life{}
	a.startLife(a.youngest, a.newNodeID(), 0, nil)
	return a
}

// run executes random steps until the simulation ends or an invariant is violated. It returns the
// violation, or "".
func (a *archiveWorld) run() string {
	for range 120 {
		l := a.lives[a.rand.IntN(len(a.lives))]
		switch a.rand.IntN(28) {
		case 0, 1, 2, 3, 4, 5, 6:
			a.write(l)
		case 7, 8, 9, 10, 11, 12, 13:
			a.archive(l)
		case 14, 15:
			l.hidden = !l.hidden
		case 16, 17:
			a.failover(l)
		case 18, 19:
			a.join(l)
		case 20:
			a.recover(l)
		case 21:
			a.rotate(l)
		default:
			a.restore()
		}
		if a.violation != "" {
			break
		}
	}
	return a.violation
}

func (a *archiveWorld) violate(format string, args ...any) {
	if a.violation == "" {
		a.violation = fmt.Sprintf(format, args...)
	}
}

func (a *archiveWorld) tracef(format string, args ...any) {
	a.trace = append(a.trace, fmt.Sprintf(format, args...))
}

// checkOwnership checks whether cluster l may write to the archive, which several clusters compete for. The
// last cluster to claim the archive must be allowed, and all others refused. Anything else is a violation.
//
// A real primary caches a successful check. To model this, the three calls after a success skip the check,
// unless the cluster's epoch or members change.
func (a *archiveWorld) checkOwnership(l *life) error {
	var members []owner.Member
	for _, id := range l.members() {
		members = append(members, owner.Member{Name: id, Address: id})
	}
	began, epoch := l.state.Began(), l.state.Primary.Epoch
	if l.ownershipTTL--; l.ownershipTTL > 0 && epoch == l.recordedEpoch && slices.Equal(members, l.recordedMembers) {
		return nil
	}
	if a.rules.newest {
		began = epoch
	}
	err := owner.ClaimForEpoch(a.ctx, a.store, clusterID, began, epoch, members, owner.Expect{}, l.key)
	if a.rules.noFloor {
		err = owner.Claim(a.ctx, a.store, clusterID, l.key)
	}
	switch {
	case err == nil && l != a.youngest:
		a.violate("life %d may write to the archive in epoch %d, and a younger one has taken it", l.number, l.state.Epoch)
	case err != nil && l == a.youngest:
		a.violate("life %d, the youngest, is refused in epoch %d: %v", l.number, l.state.Epoch, err)
	case err != nil && !errors.Is(err, owner.ErrOutlived):
		a.violate("life %d is not told that a younger one has the archive: %v", l.number, err)
	case err != nil:
		a.counts.outlived++
	default:
		l.ownershipTTL, l.recordedMembers, l.recordedEpoch = 4, members, epoch
	}
	return err
}

// The archive method copies cluster l's acknowledged commits to the simulated archive. It does nothing if the
// current epoch has no acknowledged commits yet, or if l finds that another cluster now owns the archive.
func (a *archiveWorld) archive(l *life) {
	n, epoch := len(l.acked), l.state.Primary.Epoch
	if n == 0 || uint64(l.acked[n-1].Epoch) != epoch || a.checkOwnership(l) != nil {
		return
	}
	if a.dirs[epoch] == nil {
		a.dirs[epoch] = a.branch(l, epoch)
	}
	f := a.dirs[epoch]
	f.log, l.archivedLog = slices.Clone(l.acked[f.branch:]), l.acked
}

// The branch method creates the archive directory for a new epoch of cluster l. The new directory inherits
// commits from a parent directory, if there is one. The parent is the latest earlier epoch that contains
// commits acknowledged by this cluster.
func (a *archiveWorld) branch(l *life, epoch uint64) *epochDir {
	for _, parent := range a.epochs() {
		log := a.content(parent)
		for len(log) > 0 && !slices.Contains(l.acked, log[len(log)-1]) {
			log = log[:len(log)-1]
		}
		if parent < epoch && len(log) > 0 {
			return &epochDir{of: l, parent: parent, branch: len(log)}
		}
	}
	return &epochDir{of: l}
}

// epochs returns the archived epochs, newest first.
func (a *archiveWorld) epochs() (all []uint64) {
	for epoch := range a.dirs {
		all = append(all, epoch)
	}
	slices.Sort(all)
	slices.Reverse(all)
	return all
}

// content returns the commits archived in the given epoch, preceded by those that it inherits from earlier
// epochs.
func (a *archiveWorld) content(epoch uint64) []state.Position {
	f := a.dirs[epoch]
	if f == nil {
		return nil
	}
	return append(slices.Clone(a.content(f.parent)[:f.branch]), f.log...)
}

// newest returns the archived commit history of the highest epoch, which a restore would use.
func (a *archiveWorld) newest() []state.Position {
	if epochs := a.epochs(); len(epochs) > 0 {
		return a.content(epochs[0])
	}
	return nil
}

// bootstrap is an attempt, in several steps, to start a new cluster from the archive.
type bootstrap struct {
	node  string
	own   owner.Owner
	key   []byte
	log   []state.Position
	floor uint64
	life  *life
}

// restore either starts a new attempt to bootstrap a cluster from the archive, or advances an unfinished
// attempt by one step.
func (a *archiveWorld) restore() {
	if len(a.restores) == 0 || len(a.restores) < 3 && a.rand.IntN(4) == 0 {
		if r := a.startBootstrap(); r != nil {
			a.restores = append(a.restores, r)
		}
		return
	}
	i := a.rand.IntN(len(a.restores))
	if r := a.restores[i]; r.life == nil && a.claim(r) {
		return
	} else if r.life != nil {
		a.counts.begun++
		a.tracef("life %d begins from the archive above epoch %d", len(a.lives), r.floor)
		a.startLife(r.life, r.node, r.floor, r.log)
	}
	a.restores = slices.Delete(a.restores, i, i+1)
}

// startBootstrap starts an attempt to create a new cluster from the archive's data. It returns nil if the
// archive is empty. It also returns nil if a node that the archive lists as a member is reachable, because the
// old cluster is then still running.
func (a *archiveWorld) startBootstrap() *bootstrap {
	own, err := owner.Read(a.ctx, a.store)
	if err != nil {
		return nil // nothing was ever archived
	}
	for _, m := range own.Members {
		for _, l := range a.lives {
			if l.logs[m.Address] != nil && !l.hidden {
				a.counts.living++
				return nil
			}
		}
	}
	r := &bootstrap{node: a.newNodeID(), own: own, key: a.key, log: a.newest()}
	a.checkRestore(r.log)
	known := own.Known()
	if epochs := a.epochs(); len(epochs) > 0 {
		known = max(known, epochs[0])
	}
	r.floor = state.Beyond(known, r.node)
	if a.rules.sameEpochs {
		r.floor = state.Beyond(known, "")
	}
	return r
}

// claim transfers the archive to the cluster that r is bootstrapping, and reports whether it succeeded. The
// transfer fails if the ownership file, cluster.json, has changed since r read it.
func (a *archiveWorld) claim(r *bootstrap) bool {
	err := r.own.Renew(a.ctx, a.store, r.floor)
	if errors.Is(err, store.ErrChanged) {
		a.counts.overtaken++
		return false
	}
	if err != nil {
		a.violate("begin anew above epoch %d: %v", r.floor, err)
	}
	r.life = &life{key: r.key}
	a.youngest = r.life
	return err == nil
}

// checkRestore checks that a restored history is an unbroken chain of commits and includes everything that
// the newest cluster has archived.
func (a *archiveWorld) checkRestore(log []state.Position) {
	for i := 1; i < len(log); i++ {
		if a.before[log[i]] != log[i-1] {
			a.violate("a restore takes %v after %v, on which it was not made", log[i], log[i-1])
		}
	}
	if kept := a.youngest.archivedLog; len(log) < len(kept) || !slices.Equal(log[:len(kept)], kept) {
		a.violate("a restore lacks what the youngest life has archived up to %v", kept[len(kept)-1])
	}
}
