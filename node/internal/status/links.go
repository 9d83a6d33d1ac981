package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/connectivity"
)

// brokenLinks returns the links that are broken between live voters, as pairs of indexes of nodes.
func brokenLinks(nodes []api.Node, broken []connectivity.Link) (pairs [][2]int) {
	liveVoter := func(id string) int {
		return slices.IndexFunc(nodes, func(n api.Node) bool { return n.ID == id && n.Voter && n.Alive })
	}
	for _, l := range broken {
		if i, j := liveVoter(l.From), liveVoter(l.To); i >= 0 && j >= 0 {
			pairs = append(pairs, [2]int{i, j})
		}
	}
	return pairs
}

// linkProblems returns a problem for each broken link.
func linkProblems(nodes []api.Node, pairs [][2]int) (all []api.Finding) {
	for _, p := range pairs {
		from, to := nodes[p[0]], nodes[p[1]]
		all = append(all, api.Finding{Kind: health.KindNetwork, Node: from.Name,
			Message: fmt.Sprintf("%s at %s cannot connect to %s at %s, so a failover may be impossible",
				from.Name, from.Address, to.Name, to.Address),
			Remedy: fmt.Sprintf("open that port (TCP and UDP) to %s, or restart %s with --advertise HOST:PORT, "+
				"an address that all hosts reach", from.Name, to.Name)})
	}
	return all
}

// linksNote describes the broken links for the voters' note.
func linksNote(nodes []api.Node, pairs [][2]int) string {
	var notes []string
	for _, p := range pairs {
		notes = append(notes, nodes[p[0]].Name+" cannot connect to "+nodes[p[1]].Name)
	}
	return strings.Join(notes, ", ")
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
