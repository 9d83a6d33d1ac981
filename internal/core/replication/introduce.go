package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/health"
)

// MethodIntroduce is the RPC that returns a member's [Introduction]. The caller need not be a member.
const MethodIntroduce = "node.introduce"

const (
	// IntroductionPatience limits how long a member reads its archive for an [Introduction].
	IntroductionPatience = 2 * time.Second
	// joinCheckTimeout limits [CheckNotReplaced], because a peer that is down must not delay a join for long.
	joinCheckTimeout = IntroductionPatience + time.Second
)

// Introduction tells a host what it must know before it joins a member's cluster.
type Introduction struct {
	Address string `json:"-"` // at which the member has responded
	Cluster string `json:"cluster"`
	// Began is the cluster's first epoch, or 0 if it is unknown. A disaster recovery keeps the ID, but raises this value.
	Began    uint64              `json:"began"`
	Members  []string            `json:"members"`           // the addresses of the permanent members
	Primary  string              `json:"primary,omitempty"` // its address; empty if the member reaches none
	Replaced *health.Replacement `json:"replaced,omitempty"`
	Layout   *Layout             `json:"layout,omitempty"` // only from the primary
}

// Layout describes where the primary's application and its databases are.
type Layout struct {
	Node string `json:"node"`
	// Paths holds the paths of the databases, by name, except those in the data directory or in --db-dir.
	Paths       map[string]string `json:"paths,omitempty"`
	Exec        string            `json:"exec,omitempty"`
	ExecPrimary string            `json:"execPrimary,omitempty"`
	ExecDir     string            `json:"execDir,omitempty"`
}

// Introduce returns the introductions of the peers that respond as members.
func Introduce(ctx context.Context, token string, peers []string) (all []Introduction) {
	for _, v := range VisitPeers[Introduction](ctx, token, peers, MethodIntroduce, struct{}{}) {
		if v.Response.Address = v.Peer; v.Err == nil {
			all = append(all, v.Response)
		}
	}
	return all
}

// CheckPeers returns an error if a new host must not join the members, because a recovery has replaced the cluster of one.
// That member may not know it, for example if its credentials were revoked. A newer member among the others shows it too.
func CheckPeers(members []Introduction) error {
	for _, m := range members {
		if r := m.ReplacementAmong(members); r != nil {
			return fmt.Errorf("peer %s belongs to a cluster that a recovery has replaced: %s; %s", m.Address, r.Effect(), r.JoinRemedy())
		}
	}
	return nil
}

// ReplacementAmong returns the evidence that a recovery has replaced m's cluster, or nil if neither m nor the others have any.
func (m Introduction) ReplacementAmong(others []Introduction) *health.Replacement {
	if m.Replaced != nil {
		return m.Replaced
	}
	for _, other := range others {
		switch {
		case m.SameOrigin(other) && other.Replaced != nil:
			return other.Replaced
		// A newer cluster that is replaced itself has lost the archive again, perhaps to m's cluster.
		case m.Began != 0 && other.Cluster == m.Cluster && state.FromRecovery(other.Began, m.Began) && !other.knownReplaced(others):
			return &health.Replacement{Peers: other.Members}
		}
	}
	return nil
}

// knownReplaced reports whether a member of m's cluster has read of its replacement in the archive.
func (m Introduction) knownReplaced(all []Introduction) bool {
	return slices.ContainsFunc(all, func(other Introduction) bool { return m.SameOrigin(other) && other.Replaced != nil })
}

// SameOrigin reports whether two members are known to be in one cluster, with no disaster recovery between them.
func (m Introduction) SameOrigin(other Introduction) bool {
	return m.Began != 0 && other.Began != 0 && m.Cluster == other.Cluster &&
		!state.FromRecovery(m.Began, other.Began) && !state.FromRecovery(other.Began, m.Began)
}

// CheckNotReplaced calls [CheckPeers] for a node that is about to join for the first time. Peers that do not respond are no
// obstacle, because the join waits for them.
func CheckNotReplaced(ctx context.Context, token string, peers []string) error {
	ctx, cancel := context.WithTimeout(ctx, joinCheckTimeout)
	defer cancel()
	return CheckPeers(Introduce(ctx, token, peers))
}
