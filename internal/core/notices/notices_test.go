package notices

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

func TestEachConditionGivesOneNotice(t *testing.T) {
	for want, change := range map[string]func(*api.Status){
		"PAUSED":                 func(st *api.Status) { st.Paused = &api.Pause{} },
		"Only a may be primary":  func(st *api.Status) { st.Nodes[1].NoPromote, st.Nodes[2].NoPromote = true, true },
		"while others succeed":   func(st *api.Status) { st.FailedWrites = 3 },
		"allow UDP":              func(st *api.Status) { st.Nodes[1].NoUDP = true },
		"no host may fail now":   func(st *api.Status) { st.Nodes[1].DiskFull = true },
		"different versions":     func(st *api.Status) { st.Nodes[0].Version, st.Nodes[1].Version = "v1.0.0", "v1.1.0" },
		"replica is down on r":   func(st *api.Status) { st.Nodes[3].Alive = false },
		"not current on r":       func(st *api.Status) { st.Nodes[3].Problem = api.ProblemLagging },
		"rotation in progress":   func(st *api.Status) { st.Token.Rotation = &api.Rotation{} },
		"has no guard":           func(st *api.Status) { st.Guard.State = api.GuardAbsent },
		"objects do not expire":  func(st *api.Status) { st.Archive.Retention = &api.ArchiveRetention{Held: true} },
		"SETTINGS: --proxy":      func(st *api.Status) { st.Settings.Differences = []api.SettingDifference{{Setting: "proxy"}} },
		"no other host may fail": func(st *api.Status) { st.Nodes[2].Alive, st.Settings.Unreported = false, []string{"c"} },
		"b cannot write": func(st *api.Status) {
			st.Settings.CannotArchive, st.Problems = []string{"b", "c"}, []api.Finding{{Kind: health.KindArchive, Node: "c"}}
		},
	} {
		st := api.Status{Node: "a", Primary: "a", Settings: &api.Settings{}}
		for _, name := range []string{"a", "b", "c", "r"} {
			st.Nodes = append(st.Nodes, api.Node{Name: name, Alive: true, Voter: name != "r", ReadReplica: name == "r"})
		}
		change(&st)
		st.Voters = api.CountVoters(st.Nodes, nil)
		if got := Of(st); len(got) != 1 || !strings.Contains(got[0].Message, want) {
			t.Errorf("got %+v, want only %q", got, want)
		}
	}
}
