package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

// FetchMissing obtains a database of which this primary has no usable replica. It returns
// [database.ErrNoSource] if no reachable node has the database.
//
// A database that the cluster already replicates is downloaded from another node.
//
// For a new database, FetchMissing tries to hand the primary role to the node that has its file, because only a
// primary can start replicating. If several nodes have a file, the error asks the operator to choose.
func (o *Peers) FetchMissing(ctx context.Context, d *database.Database, r cluster.PrimaryTerm) error {
	if len(o.Cluster.State().Nodes) < 2 {
		return database.ErrNoSource
	}
	all := o.inventories(ctx)
	if o.Cluster.State().IsRegistered(d.Name) {
		return o.fetchRegistered(ctx, d, r, all)
	}
	var holders []string
	for id, s := range all {
		// The cluster does not list this database yet, but a former primary may have just started to replicate
		// it. That node has a transaction log for the database. Count such a node as having the database file.
		if _, logged := s.Databases[d.Name]; logged || slices.Contains(s.Files, d.Name) {
			holders = append(holders, id)
		}
	}
	switch len(holders) {
	case 0:
		return database.ErrNoSource
	case 1:
		return o.HandOverToHolder(ctx, d, holders[0], false)
	}
	var names []string
	for _, id := range holders {
		names = append(names, o.Cluster.State().Nodes[id].Name)
	}
	slices.Sort(names)
	return fmt.Errorf("nodes %s have files of %s with rows of their own; choose one with lsnode switchover --to %s",
		strings.Join(names, " and "), d.Name, names[0])
}

// HandOverToHolder tries to transfer the primary role to the node that holds a new database's file, because
// only a primary can start replicating a file. It always returns an error that explains why this node is not
// serving the database.
//
// This node stays primary in two cases:
//   - It must first add a local database that the next primary would lack.
//   - It is the only voter and already serves databases, and the operator did not pick the other node. The last
//     argument is true if the operator did.
func (o *Peers) HandOverToHolder(ctx context.Context, d *database.Database, holder string, chosen bool) error {
	name := o.Cluster.State().Nodes[holder].Name
	if own := o.pendingAdoption(ctx); own != "" {
		return fmt.Errorf("node %s has a file of %s with rows; it becomes primary once this node has adopted %s",
			name, d.Name, own)
	}
	switchover := o.SwitchToVoter
	if chosen || len(o.Cluster.State().Databases) == 0 {
		switchover = o.Cluster.TransferPrimary
	}
	failed := cmp.Or(handOver(ctx, holder, switchover), ctx.Err())
	return fmt.Errorf("node %s has a file of %s with rows and must become primary: %w", name, d.Name,
		failed)
}

// NoneHasReplica reports whether this node has lost its replica and no reachable node has one either. A node
// that has only the database's transaction log does not count, because the log alone cannot rebuild the
// database.
func (o *Peers) NoneHasReplica(ctx context.Context, d *database.Database) bool {
	return d.LacksReplica() && !o.AnyHasReplica(ctx, d.Name)
}

// AnyHasReplica reports whether another responding node has a usable replica of the database.
func (o *Peers) AnyHasReplica(ctx context.Context, name string) bool {
	for _, s := range o.inventories(ctx) {
		if hasReplica(s, name) {
			return true
		}
	}
	return false
}

// AnyHasLog reports whether another responding node has ever received the database. The result is complete if there are
// other permanent members that store databases, and all of them have responded.
func (o *Peers) AnyHasLog(ctx context.Context, name string) (logged, complete bool) {
	all := o.inventories(ctx)
	for _, s := range all {
		if _, logged := s.Databases[name]; logged {
			return true, true
		}
	}
	for _, m := range o.Cluster.State().Permanent() {
		if m.Witness || m.ID == o.Cluster.Self() {
			continue
		}
		if _, complete = all[m.ID]; !complete {
			break
		}
	}
	return false, complete
}

// AllLack reports whether every other permanent member that stores databases confirms that it has no usable replica
// of any of the named ones. Being alive is not enough: a member may have returned since it was last queried.
func (o *Peers) AllLack(ctx context.Context, names []string) bool {
	return o.allLack(o.inventories(ctx), names)
}

// lostAt reports whether all other hosts confirm that they have no replica of a database, and the given primary has
// not continued its log. If so, it returns the end of that log.
func (o *Peers) lostAt(ctx context.Context, name, primary string, epoch uint64) (walstream.Position, bool) {
	start, ok := o.Cluster.State().Timeline().Start(name, epoch)
	if !ok || start.IsZero() {
		return start, false
	}
	all := o.inventories(ctx)
	last := all[primary].Databases[name]
	return start, last.Epoch == start.Epoch && last.TXID == start.TXID && o.allLack(all, []string{name})
}

func (o *Peers) allLack(all map[string]quorum.Inventory, names []string) bool {
	return !slices.ContainsFunc(o.Cluster.State().Permanent(), func(m state.Node) bool {
		s, responded := all[m.ID]
		has := func(name string) bool { return hasReplica(s, name) }
		return m.ID != o.Cluster.Self() && !m.Witness && (!responded || slices.ContainsFunc(names, has))
	})
}

func hasReplica(s quorum.Inventory, name string) bool {
	_, logged := s.Databases[name]
	return logged && !slices.Contains(s.Lacks, name)
}

// pendingAdoption returns the name of a local database that this primary is about to add to the cluster, or "".
// A switchover should wait until that database is added, because the next primary would not have the file.
func (o *Peers) pendingAdoption(ctx context.Context) string {
	s := o.Cluster.State()
	for name := range o.Databases.Registry.Local() {
		d := o.Databases.Known(name)
		if d == nil || s.IsRegistered(name) || s.IsUnregistered(name) ||
			!d.Progress.State().Replicated() {
			continue
		}
		if !o.Shared.TXLog.Last(name).IsZero() || d.Unadopted.IsCandidate(ctx) {
			return name
		}
	}
	return ""
}

// fetchRegistered downloads one of the cluster's databases from another node. It tries the node with the newest
// transaction first.
func (o *Peers) fetchRegistered(ctx context.Context, d *database.Database, r cluster.PrimaryTerm,
	all map[string]quorum.Inventory) error {
	var ids []string
	for id, s := range all {
		if _, ok := s.Databases[d.Name]; ok {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		one, other := all[a].Databases[d.Name], all[b].Databases[d.Name]
		return cmp.Or(cmp.Compare(other.Epoch, one.Epoch), cmp.Compare(other.TXID, one.TXID), strings.Compare(a, b))
	})
	err := database.ErrNoSource
	for _, from := range ids {
		if err = d.RestoreReplica(ctx, walstream.Epoch(r.Epoch), o.PullDialer(from), o.Cluster.State().Timeline()); err == nil {
			d.Logger.Info("fetched a database from the only node that had it", "database", d.Name,
				"node", o.Cluster.State().Nodes[from].Name)
			return nil
		}
	}
	return err
}

// HandOverTo starts a switchover to the given node, or to the best candidate if node is "". It blocks until the
// switchover fails or ctx is canceled, and returns nil in the second case.
//
// Pass a context that is canceled when this node stops being primary. The switchover then continues in the
// background, because its last steps wait for the caller to return.
func (o *Peers) HandOverTo(ctx context.Context, node string) error {
	return handOver(ctx, node, o.SwitchToVoter)
}

// SwitchToVoter is a switchover that no operator has requested. It never moves the sole vote of two hosts, because
// the failure of either host would meanwhile stop writes.
func (o *Peers) SwitchToVoter(ctx context.Context, node string) error {
	if o.Cluster.SoleVoter() {
		return fmt.Errorf("switch over: %w", cluster.ErrSoleVoter)
	}
	return o.Cluster.Switchover(ctx, node)
}

func handOver(ctx context.Context, node string, switchover func(context.Context, string) error) error {
	failed := make(chan error, 1)
	go func() { // exits at the latest when the switchover times out
		if err := switchover(context.WithoutCancel(ctx), node); err != nil {
			failed <- err
		}
	}()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}
