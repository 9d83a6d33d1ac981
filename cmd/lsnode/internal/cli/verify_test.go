package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestVerifyShowsTheStructure(t *testing.T) {
	t.Parallel()
	malformed := api.Structure{State: api.StructureMalformed, Detail: "Tree 2 page 7", RestoreTXID: "0000000000000010"}
	accepted := malformed
	accepted.Accepted = true
	var out strings.Builder
	err := writeVerified(&out, false, []api.Verified{{Database: "my app", Nodes: []api.VerifiedNode{
		{Node: "n1", Structure: &malformed, Error: "the database is malformed"},
		{Node: "n2", Equal: true, Structure: &accepted},
		{Node: "n3", Equal: true, Structure: &api.Structure{State: api.StructureNotChecked, Detail: "unknown function"}},
		{Node: "n4", Structure: &api.Structure{State: api.StructureMalformed, Detail: "wrong # of entries in index i"}},
	}}})
	for _, want := range []string{"MALFORMED", "on n1: malformed: Tree 2 page 7", "lsnode restore 'my app' --txid 16 -o FILE",
		"on n2: malformed, which an operator has accepted", "on n3: structure not checked: unknown function", "before any REINDEX"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q (error: %v):\n%s", want, err, &out)
		}
	}
}
