package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

// FetchFirst gets a database of which this primary has nothing: one that was begun on a node
// that failed before another one had a copy, or one whose file an operator or an application
// has put on another node before there was a cluster. That one is made primary, since only a
// primary takes a file in.
func (o *Others) FetchFirst(ctx context.Context, d *database.Database, r cluster.PrimaryTerm) error {
	if len(o.Cluster.State().Nodes) < 2 {
		return database.ErrNoSource
	}
	all := o.standings(ctx)
	if slices.Contains(o.Cluster.State().Databases, d.Name) {
		return o.fetchBegun(ctx, d, r, all)
	}
	var with []string
	for id, s := range all {
		// One that has it in its log has died, or lost its lease, before the cluster knew of it.
		if _, begun := s.Databases[d.Name]; begun || slices.Contains(s.Files, d.Name) {
			with = append(with, id)
		}
	}
	switch len(with) {
	case 0:
		return database.ErrNoSource
	case 1:
		return o.LeaveToHolder(ctx, d, with[0], false)
	}
	var names []string
	for _, id := range with {
		names = append(names, o.Cluster.State().Nodes[id].Name)
	}
	slices.Sort(names)
	return fmt.Errorf("nodes %s have files of %s with rows of their own: choose one with lsnode switchover --to %s",
		strings.Join(names, " and "), d.Name, names[0])
}

// LeaveToHolder switches over to the node that has the file of a new database, since only a primary adopts a file. It
// always returns an error, because this node cannot proceed with the database. A sole voter that already serves
// databases keeps its role, unless the operator has chosen the holder.
func (o *Others) LeaveToHolder(ctx context.Context, d *database.Database, holder string, chosen bool) error {
	name := o.Cluster.State().Nodes[holder].Name
	if own := o.takingIn(ctx); own != "" {
		return fmt.Errorf("node %s has a file of %s with rows: it becomes primary once this node has adopted %s",
			name, d.Name, own)
	}
	switchover := o.Cluster.Switchover
	if chosen || len(o.Cluster.State().Databases) == 0 {
		switchover = o.Cluster.TransferPrimary
	}
	failed := cmp.Or(leave(ctx, holder, switchover), ctx.Err())
	return fmt.Errorf("node %s has a file of %s with rows and must become primary: %w", name, d.Name,
		failed)
}

// NobodyHas tells whether this node and all others that answer lack a copy of a database, which its log
// alone can't make.
func (o *Others) NobodyHas(ctx context.Context, d *database.Database) bool {
	return d.LacksReplica() && !o.HaveCopy(ctx, d.Name)
}

// HaveCopy tells whether another node that answers has a copy of a database that it could go on from.
func (o *Others) HaveCopy(ctx context.Context, name string) bool {
	for _, s := range o.standings(ctx) {
		if _, logged := s.Databases[name]; logged && !slices.Contains(s.Lacks, name) {
			return true
		}
	}
	return false
}

// AllAlive tells whether no member is silent that may have databases.
func (o *Others) AllAlive() bool {
	for id, n := range o.Cluster.State().Nodes {
		if id != o.Cluster.Self() && !n.Witness && !o.Cluster.Alive(id) {
			return false
		}
	}
	return true
}

// takingIn names a database that this primary is about to take in. To leave before that is done
// would undo it, and the other node would leave in its turn.
func (o *Others) takingIn(ctx context.Context) string {
	s := o.Cluster.State()
	for name := range o.Databases.Registry.Local() {
		d := o.Databases.Known(name)
		if d == nil || slices.Contains(s.Databases, name) || s.IsUnregistered(name) ||
			!d.Progress.Status(name, d.Path, time.Now()).State.Replicated() {
			continue
		}
		if !o.Shared.TXLog.Last(name).IsZero() || d.Unadopted(ctx) {
			return name
		}
	}
	return ""
}

// fetchBegun gets a database that the cluster knows from the node that has most of it.
func (o *Others) fetchBegun(ctx context.Context, d *database.Database, r cluster.PrimaryTerm,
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
		if err = d.RestoreReplica(ctx, walstream.Epoch(r.Epoch), o.Pull(from), o.Cluster.State().Line()); err == nil {
			d.Logger.Info("got a database from the only node that had it", "database", d.Name,
				"node", o.Cluster.State().Nodes[from].Name)
			return nil
		}
	}
	return err
}

// LeaveTo has another node made primary, or with "" whichever is best. It returns nil once this
// node's term has ended, with ctx, or why the other one can't take over. The switchover waits for
// the end of whoever calls this, so it is not waited for.
func (o *Others) LeaveTo(ctx context.Context, node string) error {
	return leave(ctx, node, o.Cluster.Switchover)
}

func leave(ctx context.Context, node string, switchover func(context.Context, string) error) error {
	failed := make(chan error, 1)
	go func() { // ends by itself within the time of a switchover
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
