package cli

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

func TestHeadlineStatesTheClustersCondition(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]struct {
		primary  string
		down     []int
		problems []api.Finding
	}{
		green + "n2 is primary. All 3 nodes are alive.": {primary: "n2"},
		yellow + "n2 is primary. n3 is down.":           {primary: "n2", down: []int{2}},
		red + "Writes are stopped. n2 and n3 are down.": {down: []int{1, 2}},
		red + "Writes are stopped. All 3 nodes are alive. 1 problem needs attention.": {
			problems: []api.Finding{{Kind: health.KindPrimary}}},
		red + "n1 does not follow the primary. All 3 nodes are alive. 2 problems need attention.": {
			problems: []api.Finding{{Kind: health.KindPrimary, Node: "n1"}, {Kind: health.KindDisk, Node: "n1"}}},
	} {
		st := api.Status{Node: "n1", Primary: c.primary, Problems: c.problems}
		for _, name := range []string{"n1", "n2", "n3"} {
			st.Nodes = append(st.Nodes, api.Node{Name: name, Voter: true, Alive: true})
		}
		for _, i := range c.down {
			st.Nodes[i].Alive = false
			st.Problems = append(st.Problems, api.Finding{Kind: health.KindNode, Node: st.Nodes[i].Name})
		}
		if got := headline(true, st); got != want+resetColor+"\n" {
			t.Errorf("headline = %q, want %q", got, want)
		}
	}
}

func TestStatusLeadsWithTheHeadlineOnATerminal(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	screen, end := openPTY(t)
	cmd := exec.Command(os.Args[0], "status", "--data-dir", n.dataDir)
	cmd.Env = append(os.Environ(), asProgram+"=1", "NO_COLOR=1")
	cmd.Stdout = end
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(screen).ReadString('\n'); !strings.HasPrefix(line, "n1 is primary.") {
		t.Errorf("first line = %q, %v; want the headline", line, err)
	}
}
