package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// A value of this type simulates one of several clusters that share an archive. It models a failover as a
// single event, because other tests cover elections, leases and Raft.
type life struct {
	number int
	state  *state.State
	logs   map[string][]state.Position // each member's log, by ID; all members vote
	// acked lists the acknowledged commits, in order. No failover may lose them.
	acked []state.Position
	key   []byte // key derived from this cluster's token, which proves ownership of the archive
	// The hidden flag makes this cluster unreachable while it keeps running. A new node may then conclude that
	// the cluster is gone, and restore a second one from the archive.
	hidden bool

	// ownershipTTL models a cache of the fact that this cluster owns the archive. Each call to checkOwnership
	// decrements it. At zero the cache expires, and checkOwnership reads the archive again.
	ownershipTTL    int
	recordedMembers []owner.Member // members last recorded in the archive
	recordedEpoch   uint64         // epoch last recorded in the archive
	archivedLog     []state.Position
}

const clusterID = "c"

// startLife initializes l, a simulated cluster, with a single node that holds the commits in log. All of l's
// epochs are greater than floor, so that a restored cluster can avoid the epochs of its predecessors.
func (a *archiveWorld) startLife(l *life, node string, floor uint64, log []state.Position) {
	l.number, l.state, l.logs, l.hidden = len(a.lives), state.New(), map[string][]state.Position{}, a.rand.IntN(2) == 0
	if l.key == nil {
		l.key = a.key
	}
	a.lives = append(a.lives, l)
	l.apply(state.Command{Init: &state.Init{ClusterID: clusterID}})
	l.apply(state.Command{RaiseEpoch: &state.RaiseEpoch{Floor: floor}})
	l.apply(state.Command{AddDatabase: &state.AddDatabase{Name: db}})
	l.add(node, log)
	a.promote(l, node)
}

// apply applies a command to the replicated state, as if a quorum had committed it.
func (l *life) apply(c state.Command) {
	text, err := c.Encode()
	if err != nil {
		panic(err)
	}
	if l.state, _, err = state.Apply(l.state, text); err != nil {
		panic(err)
	}
}

func (l *life) members() []string { return slices.Sorted(maps.Keys(l.logs)) }

// newNodeID returns a random node ID whose hash differs from that of every earlier ID. A restored cluster
// derives its starting epoch from the hash of its first node's ID. Clusters that share an archive must use
// different epochs, because the archive stores data by epoch.
func (a *archiveWorld) newNodeID() string {
	for {
		id := fmt.Sprintf("n%08x", a.rand.Uint32())
		if place := state.Beyond(0, id); !a.epochRanges[place] {
			a.epochRanges[place] = true
			return id
		}
	}
}

func (l *life) add(node string, log []state.Position) {
	l.logs[node] = slices.Clone(log)
	l.apply(state.Command{PutNode: &state.Node{ID: node, Name: node, Address: "sim:1"}})
}

// promote makes the given member primary. The member continues from the most advanced log position in a random
// quorum.
func (a *archiveWorld) promote(l *life, self string) {
	l.apply(state.Command{Candidacy: &state.Candidacy{Node: self}})
	in := promote.Input{Self: self, Voters: l.members(), Databases: []string{db}, Timeline: l.state.Timeline()}
	others := slices.DeleteFunc(l.members(), func(id string) bool { return id == self })
	a.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, id := range append([]string{self}, others[:len(in.Voters)/2]...) {
		answer := promote.Answer{Node: id, Positions: map[string]state.Position{}}
		if log := onLine(in.Timeline, l.logs[id]); len(log) > 0 {
			answer.Positions[db] = log[len(log)-1]
		}
		in.Answers = append(in.Answers, answer)
	}
	plan, err := promote.Choose(in)
	if err != nil {
		panic(err)
	}
	target := plan.Targets[db]
	if !target.Position.IsZero() {
		from := l.logs[target.From[0]]
		l.logs[self] = slices.Clone(from[:slices.Index(from, target.Position)+1])
	}
	epoch := l.state.Epoch
	l.apply(state.Command{Promote: &state.Promote{Epoch: epoch, Node: self, Start: map[string]state.Position{db: target.Position}}})
	a.tracef("life %d: %s is primary in epoch %d at %v", l.number, self, epoch, target.Position)
	if other := a.terms[epoch]; other != nil {
		a.violate("epoch %d is one of life %d and of life %d", epoch, other.number, l.number)
	}
	a.terms[epoch] = l
	for _, p := range l.acked {
		if !slices.Contains(l.logs[self], p) {
			a.violate("life %d goes on in epoch %d without the acknowledged %v", l.number, epoch, p)
		}
	}
}

func (a *archiveWorld) failover(l *life) {
	if members := l.members(); len(members) > 2 {
		a.counts.failovers++
		a.promote(l, members[a.rand.IntN(len(members))])
	}
}

// write commits a few transactions on the primary and replicates its log to random members. The transactions
// count as acknowledged if they reach a quorum.
func (a *archiveWorld) write(l *life) {
	self := l.state.Primary.Node
	log := l.logs[self]
	for range 1 + a.rand.IntN(3) {
		p := state.Position{Epoch: walstream.Epoch(l.state.Epoch), TXID: walstream.TXID(uint64(len(log) + 1)), Checksum: walstream.Checksum(a.rand.Uint64())}
		if len(log) > 0 {
			a.before[p] = log[len(log)-1]
		}
		log = append(log, p)
	}
	l.logs[self] = log
	have := 1
	for _, id := range l.members() {
		if id != self && a.rand.IntN(3) > 0 {
			have++
			l.logs[id] = slices.Clone(log)
		}
	}
	if have > len(l.logs)/2 {
		l.acked = slices.Clone(log)
	}
}

// recover makes one member the sole voter, as "lsnode recover" does after the quorum is lost.
func (a *archiveWorld) recover(l *life) {
	members := l.members()
	if len(members) == 1 {
		return // A single member is already a quorum, so there is nothing to recover from.
	}
	self := members[a.rand.IntN(len(members))]
	next, err := l.state.Recover(self, l.state.Epoch)
	if err != nil {
		panic(err)
	}
	if a.rules.sameEpochs {
		next.Epoch = state.Beyond(l.state.Epoch, "")
	}
	a.counts.recovered++
	a.tracef("life %d: %s goes on alone above epoch %d", l.number, self, next.Epoch)
	l.state, l.logs = next, map[string][]state.Position{self: l.logs[self]}
	l.acked, l.archivedLog, l.ownershipTTL = nil, nil, 0
	a.promote(l, self)
}

// join adds a voter to the given cluster, up to a limit of five. The new voter gets its data from the archive
// if that is usable and up to date, and otherwise from the primary.
func (a *archiveWorld) join(l *life) {
	if len(l.logs) == 5 {
		return
	}
	a.counts.joined++
	log := l.logs[l.state.Primary.Node]
	own, err := owner.Read(a.ctx, a.store)
	if err == nil && own.Check(a.store, clusterID, l.state.Began(), l.key) == nil {
		if from := a.newest(); len(from) > 0 && l.state.Timeline().Contains(db, from[len(from)-1]) && len(from) >= len(l.acked) {
			a.counts.seeded++
			log = from
		}
	}
	l.add(a.newNodeID(), log)
}

// rotate simulates a token rotation in cluster l. A cluster proves that it owns the archive with a key derived
// from its token, so rotate replaces that key. If the archive rejects the new key, for example because another
// cluster is now the owner, l keeps the old key.
func (a *archiveWorld) rotate(l *life) {
	next := fmt.Appendf(nil, "key %d", a.rand.Uint32())
	began := l.state.Began()
	if a.rules.anyProof {
		began = 1 << 60
	}
	still := func() error { return nil }
	if owner.Share(a.ctx, a.store, clusterID, began, l.key, next, still) != nil ||
		owner.Retire(a.ctx, a.store, clusterID, began, l.key, next, still) != nil {
		return
	}
	a.counts.rotated++
	l.key = next
	if l == a.youngest {
		a.key = next
	}
}
