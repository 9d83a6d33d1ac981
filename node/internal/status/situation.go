package status

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// Situation derives the basis for advice from a node's status. archiveVotes says whether the archive is a voter, which
// the status of a node without --archive omits. The last arguments are the [health.Situation] fields NoPrimary and Unheard.
func Situation(st api.Status, archiveVotes bool, noPrimary time.Duration, unheard []string) health.Situation {
	s := health.Situation{Unheard: unheard, MayFail: st.Voters.MayFail, NoPrimary: noPrimary, Paused: st.Paused != nil,
		Awaits: st.Awaits, MissedRecovery: st.MissedRecovery, Witness: st.Role == api.RoleWitness}
	s.Down = slices.DeleteFunc(slices.Clone(st.Voters.Dead), func(name string) bool { return slices.Contains(unheard, name) })
	voters, votes := 0, false
	replica := slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Name == st.Node && n.ReadReplica })
	for _, n := range st.Nodes {
		s.Primary = s.Primary || n.Name == st.Primary && n.Alive
		if !n.Voter {
			// A read replica may lack databases, so it leaves a recovery to a host that could have become a voter.
			if replica && n.Alive && !n.ReadReplica && s.Informed == "" {
				s.Informed = n.Name
			}
			continue
		}
		voters, votes = voters+1, votes || n.Name == st.Node
		if n.Alive {
			s.Informed = n.Name
		}
	}
	down := len(s.Down)
	if archiveVotes {
		voters++
		if vote := st.Archive.Vote; votes && vote != nil && vote.State == api.VoteUnreachable {
			down++
		}
	}
	if s.Majority = majority.Of(voters).Reached(voters - down); votes {
		s.Informed = ""
	}
	return s
}
