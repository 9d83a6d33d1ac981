package replication

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// CheckCanReregister checks whether this primary's file can be used to resume replicating a database that was
// removed from the cluster. It fails if another node may have newer data. The caller passes the current epoch.
//
// If the database was last replicated in the current epoch, this primary has every commit, so unreachable nodes
// are ignored. Otherwise, the check also fails if a permanent node that stores databases is unreachable.
func (o *Peers) CheckCanReregister(ctx context.Context, name string, epoch walstream.Epoch) error {
	silent, all := []string{}, o.inventories(ctx)
	for id, n := range o.Cluster.State().Nodes {
		if _, answered := all[id]; !answered && id != o.Cluster.Self() && !n.Witness && !n.Ephemeral {
			silent = append(silent, n.Name)
		}
	}
	own := lastTxns(o.Shared.TXLog)[name]
	if err := checkNoNewerData(o.Cluster.State().Nodes, name, own, all); err != nil {
		return err
	}
	slices.Sort(silent)
	if len(silent) > 0 && own.Epoch != epoch {
		return fmt.Errorf("%w: node %s does not respond and may have a newer replica; start it, "+
			"or run lsnode remove %s if it is permanently lost",
			api.ErrRefused, silent[0], silent[0])
	}
	return nil
}

// CheckNoneAhead returns an error if a reachable node may have newer data for the database than this node.
func (o *Peers) CheckNoneAhead(ctx context.Context, name string) error {
	return checkNoNewerData(o.Cluster.State().Nodes, name, lastTxns(o.Shared.TXLog)[name], o.inventories(ctx))
}

// NoneHasFile reports whether all other nodes that store databases have responded, and none of them has a
// replica or a writable file of the database.
func (o *Peers) NoneHasFile(ctx context.Context, name string) bool {
	return noneHasFile(o.Cluster.State().Nodes, o.Cluster.Self(), name, o.inventories(ctx))
}

// noneHasFile reports whether it is certain that no other node has a usable file for the named database.
// Certainty requires a report from every other permanent node that stores databases.
func noneHasFile(nodes map[string]state.Node, self, name string, all map[string]quorum.Inventory) bool {
	for id, n := range nodes {
		if _, answered := all[id]; !answered && id != self && !n.Witness && !n.Ephemeral {
			return false
		}
	}
	for _, has := range all {
		if _, logged := has.Databases[name]; logged && !slices.Contains(has.Lacks, name) || slices.Contains(has.Used, name) {
			return false
		}
	}
	return true
}

// checkNoNewerData checks the other nodes' inventories before this primary resumes replicating a database from
// its own file. An inventory is a node's report of the databases that it has. If a node may have newer data,
// the error names that node and the operator's next step.
func checkNoNewerData(nodes map[string]state.Node, name string, own quorum.LastTxn, all map[string]quorum.Inventory) error {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		inventory, node := all[id], nodes[id].Name
		advice := fmt.Sprintf("run lsnode switchover --to %s and register it there", node)
		switch {
		case slices.Contains(inventory.Used, name):
			return fmt.Errorf("%w: node %s has a released file of this database, which applications may have modified; "+
				"to use that file, %s; to use this node's file, move that file away first", api.ErrRefused, node, advice)
		case ahead(inventory.Databases[name], own) && !slices.Contains(inventory.Lacks, name):
			return fmt.Errorf("%w: node %s has a newer replica (commit %d of epoch %d; this node has %d of epoch %d); %s",
				api.ErrRefused, node, inventory.Databases[name].TXID, inventory.Databases[name].Epoch, own.TXID, own.Epoch, advice)
		}
	}
	return nil
}
