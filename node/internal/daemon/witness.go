package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/replication/onecopy"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/status"
	"github.com/lsnode/lsnode/walstream"
)

// witness implements [cluster.Data] for a node that votes but stores no databases.
type witness struct{ *Node }

var _ cluster.Data = witness{}

// clusterData returns the [cluster.Data] implementation for this node.
func (n *Node) clusterData() cluster.Data {
	if n.cfg.Witness {
		return witness{n}
	}
	return n
}

// Positions implements [cluster.Data]. A witness stores no databases, so it reports no positions to a candidate
// for primary. Like any voter, it promises to reject older primaries, and its response counts toward the
// candidate's quorum.
func (w witness) Positions(_ context.Context, epoch uint64, _ state.Timeline) (map[string]state.Position, error) {
	w.shared.Gate.Promise(walstream.Epoch(epoch))
	return nil, nil
}

// Advance implements [cluster.Data]. It always fails, because a witness never campaigns.
func (witness) Advance(context.Context, uint64, state.Timeline,
	map[string]promote.Target) (map[string]state.Position, error) {
	return nil, catalog.ErrWitness
}

// RunPrimary implements [cluster.Data].
func (witness) RunPrimary(context.Context, cluster.PrimaryTerm) error { return catalog.ErrWitness }

// Handover implements [cluster.Data].
func (witness) Handover(context.Context, string) error { return catalog.ErrWitness }

// Follow implements [cluster.Data].
func (witness) Follow(ctx context.Context, _ cluster.FollowerTerm) error {
	<-ctx.Done()
	return nil
}

// NoPromote implements [cluster.Data].
func (witness) NoPromote() bool { return true }

// eventRole returns the role name to use in events. A witness always reports the witness role.
func (n *Node) eventRole(r cluster.Role) string {
	if n.cfg.Witness {
		return string(api.RoleWitness)
	}
	return string(r)
}

// checkEnoughReplicas returns an error if too few voters are reachable to store a pending commit on a quorum.
// The second argument lists the voters that already have the commit, which count as reachable.
//
// The check matters in a cluster with a witness, a voter that stores no data. The witness's vote can keep the
// primary in its role even though no commit can reach a quorum.
func (n *Node) checkEnoughReplicas(silent func(id string) bool, have, voters []string) error {
	unreachable := n.missingReplicas(silent, have, voters)
	if len(unreachable) == 0 {
		return nil
	}
	names := strings.Join(unreachable, " and ")
	return fmt.Errorf("%w: no response from %s, and the witness stores no data; "+
		"the commits are on this host and will be sent to %s after a reconnect; "+
		"start the node or, if it is permanently lost, run lsnode remove %s", api.ErrFewCopies, names, names, unreachable[0])
}

// hostsReplacedByWitness returns the names of the silent hosts without which no commit can reach a quorum, if this node is
// primary nevertheless.
func (n *Node) hostsReplacedByWitness() []string {
	term := n.roles.Session()
	if term == nil || !term.Valid() {
		return nil
	}
	return n.missingReplicas(term.Silent, nil, n.cluster.Voters())
}

// missingReplicas returns the sorted names of the silent voters if [Node.checkEnoughReplicas] fails, and otherwise nil.
func (n *Node) missingReplicas(silent func(id string) bool, have, voters []string) []string {
	s := n.cluster.State()
	keepers := s.Keepers(voters)
	if len(keepers) == len(voters) {
		// Every voter stores data, so any quorum that renews the primary's lease can also store commits. No
		// separate check is needed: a primary without such a quorum soon loses its role.
		return nil
	}
	var unreachable []string
	for _, id := range keepers {
		if id != n.cluster.Self() && !slices.Contains(have, id) && silent(id) {
			unreachable = append(unreachable, s.Nodes[id].Name)
		}
	}
	if majority.Of(len(voters)).Reached(len(keepers) - len(unreachable)) {
		return nil
	}
	slices.Sort(unreachable)
	return unreachable
}

// newOneCopy returns the part of a term's session that confirms writes with one copy. The session needs its barrier.
func (n *Node) newOneCopy(current *role.Session, r cluster.PrimaryTerm) *onecopy.Term {
	return onecopy.New(onecopy.Config{
		Cluster: n.cluster, Term: r, Barrier: current.Barrier, Followers: n.heartbeats, Exits: &current.Exited, Logger: n.log,
		Stuck: func(db string) bool { return current.Unconfirmed.Lag.Stuck(db, time.Now()) },
	})
}

// oneCopyStatus describes the record of writes that were confirmed with one copy.
func (n *Node) oneCopyStatus() (record status.OneCopy) {
	s := n.cluster.State()
	for _, m := range s.Members() {
		if !m.Witness && s.LacksConfirmed(m.ID) && n.cluster.IsVoter(m.ID) {
			record.Holder, record.Lacking = n.cluster.NameOf(s.Primary.Node), append(record.Lacking, m.Name)
		}
	}
	return record
}
