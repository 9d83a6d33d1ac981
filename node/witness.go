package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/walstream"
)

// witness is a node that votes and keeps no databases, as the cluster sees it.
type witness struct{ *Node }

var _ cluster.Data = witness{}

// data returns what the cluster asks of this node.
func (n *Node) data() cluster.Data {
	if n.cfg.Witness {
		return witness{n}
	}
	return n
}

// Positions implements [cluster.Data]: it has none, and is counted for its promise.
func (w witness) Positions(_ context.Context, epoch uint64, _ state.Line) (map[string]state.Position, error) {
	w.shared.Gate.Promise(walstream.Epoch(epoch))
	return nil, nil
}

// Advance implements [cluster.Data]. A witness is no candidate.
func (witness) Advance(context.Context, uint64, state.Line,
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

// roleEvent returns a role as events tell it: a witness's is one, whoever is primary.
func (n *Node) roleEvent(r cluster.Role) string {
	if n.cfg.Witness {
		return string(api.RoleWitness)
	}
	return string(r)
}

// errFewCopies returns why a sync can't be answered that some voters have, or nil if it
// may still be: so many of those that keep databases are away that no majority of the
// voters can have a copy.
func (n *Node) errFewCopies(silent func(id string) bool, have, voters []string) error {
	s := n.cluster.State()
	keepers := s.Keepers(voters)
	if len(keepers) == len(voters) {
		return nil // without a majority of them there is soon no primary
	}
	var away []string
	for _, id := range keepers {
		if id != n.cluster.Self() && !slices.Contains(have, id) && silent(id) {
			away = append(away, s.Nodes[id].Name)
		}
	}
	if len(keepers)-len(away) > len(voters)/2 || len(away) == 0 {
		return nil
	}
	slices.Sort(away)
	names := strings.Join(away, " and ")
	return fmt.Errorf("%w: %s does not answer, and the witness keeps none; what was committed is on this host and goes to %s when that is back: "+
		"start it, or, if it is gone for good, take it out with lsnode remove %s", api.ErrFewCopies, names, names, away[0])
}
