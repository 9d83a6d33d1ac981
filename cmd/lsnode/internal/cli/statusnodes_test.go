package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestStatusSummarizesReadReplicas(t *testing.T) {
	t.Parallel()
	st := api.Status{Node: "r05", Primary: "v2"}
	for i := range 40 {
		st.Nodes = append(st.Nodes, api.Node{Name: fmt.Sprintf("r%02d", i), Role: api.RoleFollower, Alive: true, ReadReplica: true})
	}
	st.Nodes[10].Alive = false
	st.Nodes[11].Alive, st.Nodes[11].Ephemeral = false, true
	st.Nodes[20].Problem = api.ProblemLagging
	st.Nodes[30].DiskFull = true
	st.Nodes = append(st.Nodes, api.Node{Name: "spare", Alive: true}, api.Node{Name: "v1", Voter: true},
		api.Node{Name: "v2", Voter: true, Alive: true})
	check := func(want ...string) {
		t.Helper()
		var b strings.Builder
		writeNodes(&b, false, st)
		var got []string
		for line := range strings.Lines(b.String()) {
			if words := strings.Fields(line); words[0] == "other" {
				got = append(got, strings.TrimSpace(line))
			} else {
				got = append(got, words[0]+" "+words[len(words)-1])
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q, in\n%s", got, want, &b)
		}
	}
	check("NODE PROBLEM", "v1 down", "v2 -", "spare -", "r10 down", "r20 lagging", "r30 full", "r05 -",
		"other read replicas: 35 alive; 1 ephemeral and down, to be removed (--json lists all)")

	n := startNode(t, "lsn1-a", st)
	if got := call(t, nil, nil, "status", "--json", "--data-dir", n.dataDir); strings.Count(got.out, `"read_replica"`) != 40 {
		t.Errorf("--json omits replicas: %+v", got)
	}

	st.Nodes = slices.Concat(st.Nodes[:3], st.Nodes[42:])
	check("NODE HTTP", "v2 -", "r00 -", "r01 -", "r02 -")
}

func TestStatusShowsEveryApplication(t *testing.T) {
	t.Parallel()
	st := api.Status{Node: "v1", Primary: "v1", Nodes: []api.Node{
		{Name: "v1", Voter: true, Alive: true, Application: api.ApplicationRunning, JobWorker: api.ApplicationFailing},
		{Name: "v2", Voter: true, Application: api.ApplicationUnknown, JobWorker: api.ApplicationUnknown},
	}}
	for i := range 40 {
		state := []api.ApplicationState{api.ApplicationFailing, api.ApplicationFailing, api.ApplicationRunning, api.ApplicationUnknown}[i%4]
		st.Nodes = append(st.Nodes, api.Node{Name: fmt.Sprintf("r%02d", i), Alive: true, ReadReplica: true, Application: state})
	}
	var b strings.Builder
	writeNodes(&b, false, st)
	table, rest, _ := strings.Cut(b.String(), "other read replicas: ")
	var got []string
	for line := range strings.Lines(table) {
		words := strings.Fields(line)
		got = append(got, words[0]+" "+strings.Join(words[len(words)-2:], " "))
	}
	want := []string{"NODE APPLICATION WORKER", "v1 running failing", "v2 unknown unknown", "r00 failing -", "r01 failing -", "r04 failing -"}
	if !slices.Equal(got, want) || !strings.HasPrefix(rest, "37 alive; applications: 17 failing, 10 running, 10 unknown") {
		t.Errorf("got\n%s", &b)
	}
}

func TestStatusShowsEachHostsRelease(t *testing.T) {
	var b strings.Builder
	writeNodes(&b, false, api.Status{Nodes: []api.Node{{Name: "v1", Alive: true, ReleaseDir: "/opt/app/v2"}, {Name: "v2", Alive: true}}})
	var got []string
	for line := range strings.Lines(b.String()) {
		words := strings.Fields(line)
		got = append(got, words[len(words)-1])
	}
	if want := []string{"RELEASE", "/opt/app/v2", "-"}; !slices.Equal(got, want) {
		t.Errorf("the last column is %v, want %v", got, want)
	}
}

func TestStatusNamesOtherFailingApplications(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{Node: "v1", Primary: "v1", Nodes: []api.Node{
		{Name: "v1", Alive: true, Application: api.ApplicationFailing}, {Name: "v2", Alive: true, Application: api.ApplicationFailing},
	}})
	if got := call(t, nil, nil, "status", "--data-dir", n.dataDir); !strings.Contains(got.out, "the application is failing on v2;") {
		t.Errorf("%+v", got)
	}
}
