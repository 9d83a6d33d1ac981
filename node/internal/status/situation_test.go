package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// Each letter of hosts is a member, of which the first reports: v is a voter, p the primary, w a witness, x a dead voter,
// and r a member without a vote.
func TestAdvice(t *testing.T) {
	const long = time.Minute
	for name, tt := range map[string]struct {
		hosts     string
		archive   api.VoteState // "-" if it votes, and the node has no --archive
		noPrimary time.Duration
		change    func(*api.Status)
		unheard   []string
		command   string
		text      string
	}{
		"healthy":                        {hosts: "vpv"},
		"dead follower":                  {hosts: "vpx", command: "remove n3", text: "no other host may fail now"},
		"one of five":                    {hosts: "vpvvx", command: "remove n5", text: "one more host may fail"},
		"one of seven":                   {hosts: "vpvvvvx", command: "remove n7", text: "2 more hosts may fail"},
		"two of five":                    {hosts: "vpvxx", command: "remove n4 n5", text: "are voters and are down"},
		"just started":                   {hosts: "vxx", unheard: []string{"n2", "n3"}},
		"during an election":             {hosts: "vvx", noPrimary: long, text: "check the status again"},
		"paused":                         {hosts: "vvx", change: func(st *api.Status) { st.Paused = &api.Pause{} }, command: "resume"},
		"awaits the last primary":        {hosts: "vwx", change: func(st *api.Status) { st.Awaits = "n3" }, command: "remove n3", text: "loses"},
		"majority just lost":             {hosts: "vxx", noPrimary: time.Second, text: "no majority is left"},
		"majority lost":                  {hosts: "vxx", noPrimary: long, command: "recover", text: "loses"},
		"sole voter lost":                {hosts: "rx", noPrimary: long, command: "recover"},
		"witness alone":                  {hosts: "wxx", noPrimary: long, command: "recover", text: "a node that has the databases"},
		"primary known without majority": {hosts: "rpxx", text: "check the status again"},
		"replica beside a survivor":      {hosts: "rvxx", noPrimary: long, text: "see the status on n2"},
		"replica beside the second host": {hosts: "rrx", change: func(st *api.Status) { st.Nodes[0].ReadReplica = true },
			noPrimary: long, text: "see the status on n2"},
		"replica beside the archive":    {hosts: "rpx", archive: "-", command: "remove n3"},
		"replica cut from that primary": {hosts: "rvx", archive: api.VoteUnreachable, noPrimary: long, text: "check the status again"},
		"host and archive lost":         {hosts: "vx", archive: api.VoteUnreachable, noPrimary: long, command: "recover"},
		"missed recovery": {hosts: "vvx", change: func(st *api.Status) { st.MissedRecovery = true }, command: "recover",
			text: "recovered without this node"},
	} {
		st := api.Status{Node: "n1"}
		for i, c := range tt.hosts {
			n := api.Node{Name: fmt.Sprint("n", i+1), Voter: c != 'r', Alive: c != 'x'}
			if st.Nodes = append(st.Nodes, n); c == 'p' {
				st.Primary = n.Name
			}
		}
		if tt.hosts[0] == 'w' {
			st.Role = api.RoleWitness
		}
		if tt.archive != "" && tt.archive != "-" {
			st.Archive.Vote = &api.ArchiveVote{State: tt.archive}
		}
		if st.Voters = api.CountVoters(st.Nodes, st.Archive.Vote); tt.change != nil {
			tt.change(&st)
		}
		note := Situation(st, tt.archive != "", tt.noPrimary, tt.unheard).Note()
		_, command, advised := strings.Cut(note, "lsnode ")
		if advised != (tt.command != "") || !strings.HasPrefix(command, tt.command) || !strings.Contains(note, tt.text) ||
			(note == "") != (tt.command+tt.text == "") {
			t.Errorf("%s: %q", name, note)
		}
	}
}

func TestReplacedClusterIsNotAdvisedToRecover(t *testing.T) {
	for _, missed := range []bool{false, true} {
		st := api.Status{Node: "n1", MissedRecovery: missed,
			Nodes: []api.Node{{Name: "n1", Voter: true, Alive: true}, {Name: "n2", Voter: true}, {Name: "n3", Voter: true}}}
		st = Assess(st, Facts{NoPrimary: time.Hour, Replaced: &health.Replacement{Archive: "s3://b/p", Peers: []string{"new:7400"}}})
		advice := st.Voters.Note + fmt.Sprint(st.Problems)
		if strings.Contains(advice, "lsnode recover") {
			t.Errorf("the status advises lsnode recover: %s", advice)
		}
		for _, want := range []string{"--peers new:7400", "Take an archive back", health.CodeReplaced} {
			if !strings.Contains(advice, want) {
				t.Errorf("the status lacks %q: %s", want, advice)
			}
		}
	}
}
