package handover

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/config"
)

// electorate is a cluster with the primary n1.
type electorate struct {
	Cluster
	voters, dead string
	paused       *state.Pause
}

func (electorate) Self() string           { return "n1" }
func (e electorate) Voters() []string     { return strings.Fields(e.voters) }
func (e electorate) Alive(id string) bool { return id != e.dead }
func (e electorate) State() *state.State  { return &state.State{Paused: e.paused} }
func (e electorate) archiveVotes() bool   { return slices.Contains(e.Voters(), "archive") }
func (e electorate) VotingHosts() []string {
	return strings.Fields(strings.TrimSuffix(e.voters, "archive"))
}

func TestFullDiskAdviceOffersAStopOnlyIfAFailoverFollows(t *testing.T) {
	for name, c := range map[string]struct {
		cluster electorate
		want    string
	}{
		"three hosts":    {electorate{voters: "n1 n2 n3"}, "if you cannot, stop"},
		"voting archive": {electorate{voters: "n1 n2 archive"}, "if you cannot, stop"},
		"paused":         {electorate{voters: "n1 n2 n3", paused: new(state.Pause)}, "run lsnode resume"},
		"two hosts":      {electorate{voters: "n1 n2"}, "do not stop"},
		"dead host":      {electorate{voters: "n1 n2 n3", dead: "n3"}, "do not stop"},
	} {
		t.Run(name, func(t *testing.T) {
			h := &Coordinator{Node: Node{Config: &config.Config{Name: "n1"}, Cluster: c.cluster, ArchiveVotes: c.cluster.archiveVotes}}
			if got := h.explainFullDisk(syscall.ENOSPC); !strings.Contains(got.Error(), c.want) {
				t.Errorf("the error is %q, want it to contain %q", got, c.want)
			}
			if got := h.explainFullDisk(context.Canceled); got != context.Canceled {
				t.Errorf("an unrelated error became %q", got)
			}
		})
	}
}
