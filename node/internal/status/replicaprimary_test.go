package status

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// Running setup without --nonvoter changes nothing, because setup keeps the stored settings.
func TestAdviceToDropNonvoterNamesTheSetupCommand(t *testing.T) {
	st := api.Status{Node: "n1", Role: api.RolePrimary, Nodes: []api.Node{{Name: "n1", Alive: true, ReadReplica: true}}}
	for _, recovered := range []bool{false, true} {
		f := findings{node: st.Node}
		f.replicaAsPrimary(st, recovered)
		if len(f.all) != 1 || !strings.Contains(f.all[0].Remedy, "lsnode setup --nonvoter=false") {
			t.Errorf("with recovered = %t, the problems are %+v", recovered, f.all)
		}
	}
}
