package status

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/connectivity"
)

func TestBrokenLinksLowerMayFail(t *testing.T) {
	for _, c := range []struct {
		voters, dead, noPromote, broken string // nodes are letters, and links are pairs of letters
		archiveVotes                    bool
		mayFail, problems               int
	}{
		{voters: "abc", mayFail: 1},
		{voters: "abc", broken: "bc", problems: 1},
		{voters: "abc", broken: "bc cb", problems: 2},
		{voters: "abc", broken: "bx xb", mayFail: 1},
		{voters: "ab", archiveVotes: true, broken: "ab", problems: 1},
		{voters: "abcde", broken: "ab ba", mayFail: 1, problems: 2},
		{voters: "abcde", broken: "ba ca da", mayFail: 1, problems: 3},
		{voters: "abcde", broken: "ab cd", problems: 2},
		{voters: "abcde", dead: "b", broken: "ab", mayFail: 1},
		{voters: "abcde", noPromote: "cde", broken: "ac", mayFail: 1, problems: 1},
		{voters: "abcde", noPromote: "cde", broken: "ac ad", problems: 2},
	} {
		st := api.Status{Primary: "a", Archive: api.Archive{State: api.ArchiveOff}}
		for id := range strings.SplitSeq(c.voters, "") {
			st.Nodes = append(st.Nodes, api.Node{ID: id, Name: id, Voter: true, Alive: !strings.Contains(c.dead, id),
				NoPromote: strings.Contains(c.noPromote, id)})
		}
		if c.archiveVotes {
			st.Archive.Vote = &api.ArchiveVote{State: api.VoteReady, MayFail: 1}
		}
		var broken []connectivity.Link
		for pair := range strings.FieldsSeq(c.broken) {
			broken = append(broken, connectivity.Link{From: pair[:1], To: pair[1:]})
		}
		st = Assess(st, Facts{BrokenLinks: broken})
		if st.Voters.MayFail != c.mayFail || len(st.Problems) != c.problems+len(c.dead) || c.archiveVotes && st.Archive.Vote.MayFail != c.mayFail {
			t.Errorf("%+v: got %+v with the problems %+v", c, st.Voters, st.Problems)
		}
	}
}
