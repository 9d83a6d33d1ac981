package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/health"
	"github.com/lsnode/lsnode/node/internal/links"
)

// AddBrokenLinks adds a problem to a complete status for each live voter that cannot connect to another one, and lowers
// the number of hosts that may fail.
func AddBrokenLinks(st *api.Status, broken []links.Link) {
	liveVoter := func(id string) int {
		return slices.IndexFunc(st.Nodes, func(n api.Node) bool { return n.ID == id && n.Voter && n.Alive })
	}
	var pairs [][2]int
	var notes []string
	for _, l := range broken {
		i, j := liveVoter(l.From), liveVoter(l.To)
		if i < 0 || j < 0 {
			continue
		}
		from, to := st.Nodes[i], st.Nodes[j]
		pairs, notes = append(pairs, [2]int{i, j}), append(notes, from.Name+" cannot connect to "+to.Name)
		st.Problems = append(st.Problems, api.Finding{Kind: health.KindNetwork, Node: from.Name,
			Message: fmt.Sprintf("%s at %s cannot connect to %s at %s, so a failover may be impossible",
				from.Name, from.Address, to.Name, to.Address),
			Remedy: fmt.Sprintf("open that port (TCP and UDP) to %s, or restart %s with --advertise HOST:PORT, "+
				"an address that all hosts reach", from.Name, to.Name)})
	}
	if len(pairs) == 0 {
		return
	}
	st.Voters.MayFail = min(st.Voters.MayFail, mayFailWithout(st.Nodes, st.Archive.Vote, pairs))
	st.Voters.Note = strings.TrimPrefix(st.Voters.Note+". "+strings.Join(notes, ", "), ". ")
	if st.Archive.Vote != nil {
		st.Archive.Vote.MayFail = st.Voters.MayFail
	}
}

// mayFailWithout returns how many hosts may fail if a quorum can count on only one node of each pair, which are indexes
// of nodes. A quorum needs all its links, because only the voter with the newest log may be able to win an election.
func mayFailWithout(nodes []api.Node, vote *api.ArchiveVote, pairs [][2]int) (most int) {
	next := slices.IndexFunc(pairs, func(p [2]int) bool { return nodes[p[0]].Alive && nodes[p[1]].Alive })
	if next < 0 {
		return api.CountVoters(nodes, vote).MayFail
	}
	for _, i := range pairs[next] {
		rest := slices.Clone(nodes)
		rest[i].Alive = false
		most = max(most, mayFailWithout(rest, vote, pairs))
	}
	return most
}
