package notices

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestNoAdviceToDeployDuringADeploy(t *testing.T) {
	for n, advises := range map[*api.Node]bool{
		{Name: "n2", Application: api.ApplicationRunning}:    true,
		{Name: "n2", Application: api.ApplicationRestarting}: false,
		{Name: "n2", JobWorker: api.ApplicationRestarting}:   false,
	} {
		st := api.Status{Node: "n1", Nodes: []api.Node{{Name: "n1"}, *n}, Settings: &api.Settings{}}
		st.Settings.Differences = []api.SettingDifference{{Setting: "exec-dir", Nodes: []string{"n2"}, Others: []string{"n1"}}}
		if got := fmt.Sprint(Of(st)); strings.Contains(got, "deploy to all hosts") != advises {
			t.Errorf("with %+v: %s", n, got)
		}
	}
}
