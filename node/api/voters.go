package api

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/cluster/majority"
)

// Voters describes how close the cluster is to losing its quorum, as seen by the responding node.
type Voters struct {
	// MayFail is how many more hosts can fail before the cluster stops accepting writes.
	MayFail int `json:"may_fail"`
	// Dead names the voters that are not alive. They count toward the quorum size until they are removed.
	Dead []string `json:"dead,omitempty"`
	// Note is human-readable advice about voters that are dead or whose disk is full, or about a run of "lsnode
	// recover" that excluded this node. It is omitted if there is none.
	Note string `json:"note,omitempty"`
}

// CountVoters computes the cluster's failure tolerance from its voting members, including the archive if it
// votes.
func CountVoters(nodes []Node, vote *ArchiveVote) (v Voters) {
	all, alive := 0, 0
	count := func(lives bool) {
		all++
		if lives {
			alive++
		}
	}
	var full []string
	for _, n := range nodes {
		if n.Voter && n.DiskFull {
			full = append(full, n.Name)
		}
		if n.Voter {
			count(n.Alive)
		}
		if n.Voter && !n.Alive {
			v.Dead = append(v.Dead, n.Name)
		}
	}
	if vote != nil && (vote.State == VoteReady || vote.State == VoteNeeded || vote.State == VoteUnreachable) {
		count(vote.State != VoteUnreachable)
	}
	spare := majority.Of(all).Spare(alive)
	v.MayFail = max(0, spare)
	var notes []string
	if len(v.Dead) > 0 {
		notes = append(notes, deadNote(v.Dead, spare))
	}
	if len(full) > 0 && all > 1 {
		notes = append(notes, "A voter's disk is full on "+strings.Join(full, ", ")+
			": a failover may not be possible, and sync cannot count on that voter. Free some space there")
	}
	v.Note = strings.Join(notes, ". ")
	return v
}

// SetMissedRecovery records that "lsnode recover" rebuilt the cluster on another host, without this node.
//
// This node cannot reach that host and sees it as a dead voter. But the cluster now runs there, so removing the
// host would be wrong. The status instead advises the operator to make the host reachable.
func (s *Status) SetMissedRecovery() {
	s.MissedRecovery, s.Awaits, s.Voters.MayFail = true, "", 0
	s.Voters.Note = "the cluster was recovered without this node, and the recovered host is unreachable: start that " +
		"host or repair the network, and this node joins it. If that host is permanently lost, stop all nodes, and " +
		"either start from the archive or run lsnode recover on one, which discards the commits since the recovery"
}

// deadNote returns the advice about dead voters for Voters.Note. spare is how many more voters can fail; it
// is negative if the quorum is lost.
func deadNote(dead []string, spare int) string {
	who, they, removes := dead[0]+" is a voter and is down", "it", "lsnode remove "+dead[0]
	if len(dead) > 1 {
		who, they, removes = strings.Join(dead, ", ")+" are voters and are down", "they", "lsnode remove NAME for each"
	}
	may := "no other host may fail now"
	switch {
	case spare < 0:
		return fmt.Sprintf("%s: no majority is left, so writes are unavailable. If %s cannot be restarted, run lsnode recover",
			who, they)
	case spare == 1:
		may = "one more host may fail"
	case spare > 1:
		may = fmt.Sprintf("%d more hosts may fail", spare)
	}
	be := "is"
	if they == "they" {
		be = "are"
	}
	return fmt.Sprintf("%s: %s. If %s %s permanently lost, run %s, which works only while there is a majority", who, may, they,
		be, removes)
}
