package daemon

// A file in the watched directory is registered as soon as it has a commit. This file takes back the registrations that
// turn out to be premature.

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// abandoned implements [database.Session].Abandoned. No follower could ever catch up with such a database, so it would
// block every switchover and every new voter.
func (n *Node) abandoned(ctx context.Context, name string) bool {
	r, s := n.roles.Session(), n.cluster.State()
	if r == nil || !n.databases.IsTenant(name) || s.IsUnregistered(name) || len(s.Archive[name]) > 0 {
		return false
	}
	synced := func() bool { return r.Barrier.Majority().TXIDs[name] > s.Deleted[name].TXID }
	if synced() {
		return false
	}
	logged, complete := n.others.AnyHasLog(ctx, name)
	if logged || synced() || ctx.Err() != nil {
		return false
	}
	if start, ok := s.Timeline().Start(name, uint64(r.Epoch)); ok && start.IsZero() ||
		!s.IsRegistered(name) && n.shared.TXLog.Last(name).Epoch == r.Epoch {
		return true
	}
	// An earlier primary may have synced the database, so every place that could have it must deny that.
	if !complete || n.archives().Config.Archive == "" {
		return complete
	}
	_, err := n.archives().FindSeed(ctx, name)
	return errors.Is(err, restore.ErrNoDatabase)
}

// withdraw implements [database.Session].Withdraw. It uses the term's context, because unregistering stops the
// calling worker.
func (n *Node) withdraw(d *database.Database) error {
	r := n.roles.Session()
	if r == nil || !r.Valid() {
		return api.ErrNotPrimary
	}
	// An interrupted adoption has left only a log, but its registration may still be on its way.
	if !n.cluster.State().IsRegistered(d.Name) {
		if err := r.Register(r.Ctx, d.Name); err != nil {
			return err
		}
	}
	if err := n.cluster.RemoveDatabase(r.Ctx, d.Name); err != nil {
		return err
	}
	end := walstream.Position{Epoch: r.Epoch, TXID: n.shared.TXLog.Last(d.Name).TXID}
	if err := n.cluster.Propose(r.Ctx, state.Command{DeleteDatabase: &state.DeleteDatabase{Name: d.Name, End: end}}); err != nil {
		return err
	}
	n.log.Warn("deleted a new database, because its file was removed before any other node had it", "database", d.Name,
		"path", d.Path)
	return nil
}
