package replication

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// checkNoNewerData rejects registering a database again if another node has a newer replica or a writable
// file of it.
func TestWhoHasANewerCopy(t *testing.T) {
	nodes := map[string]state.Node{"b": {Name: "n2"}, "c": {Name: "n3"}}
	at := func(epoch, txid int) quorum.Inventory {
		return quorum.Inventory{Databases: map[string]quorum.LastTxn{"app": {Epoch: walstream.Epoch(epoch), TXID: walstream.TXID(txid)}}}
	}
	lacking, used := at(2, 9), at(1, 1)
	lacking.Lacks, used.Used = []string{"app"}, []string{"app"}
	for what, c := range map[string]struct {
		all  map[string]quorum.Inventory
		want string // substring of the error, or "" for no error
	}{
		"nobody else has any":      {map[string]quorum.Inventory{"b": {}, "c": {}}, ""},
		"as much, or less":         {map[string]quorum.Inventory{"b": at(2, 5), "c": at(1, 7)}, ""},
		"more":                     {map[string]quorum.Inventory{"b": at(2, 5), "c": at(2, 6)}, "node n3 has a newer replica (commit 6 of epoch 2; this node has 5 of epoch 2); run lsnode switchover --to n3"},
		"a later epoch":            {map[string]quorum.Inventory{"b": at(3, 2)}, "node n2 has a newer replica"},
		"more in its log, no copy": {map[string]quorum.Inventory{"b": lacking}, ""},
		"a file that was released": {map[string]quorum.Inventory{"b": used}, "node n2 has a released file of this database"},
	} {
		err := checkNoNewerData(nodes, "app", at(2, 5).Databases["app"], c.all)
		if (err == nil) != (c.want == "") || err != nil && (!errors.Is(err, api.ErrRefused) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", what, err, c.want)
		}
	}
}

// A node may conclude that no other node has a file for a database only if they have all responded. Witnesses
// are exempt, because they store no databases.
func TestNoneHasFileNeedsEveryResponse(t *testing.T) {
	nodes := map[string]state.Node{"a": {}, "b": {}, "c": {}, "w": {Witness: true}}
	for what, c := range map[string]struct {
		all  map[string]quorum.Inventory
		want bool
	}{
		"no files":    {map[string]quorum.Inventory{"b": {}, "c": {}}, true},
		"no response": {map[string]quorum.Inventory{"b": {}}, false},
		"a file":      {map[string]quorum.Inventory{"b": {}, "c": {Used: []string{"app"}}}, false},
	} {
		if got := noneHasFile(nodes, "a", "app", c.all); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}
