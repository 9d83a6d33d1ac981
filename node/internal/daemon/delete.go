package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// methodPurged waits until a node has removed a deleted database, and returns its [catalog.Purged].
	methodPurged = "node.purged"
	// methodDeletions returns a node's State.Deletions.
	methodDeletions = "node.deletions"

	// purgeTimeout is how long Delete waits for the other nodes to remove their replicas.
	purgeTimeout = 5 * time.Second
	// markTimeout is how long a request waits for the archive to record its effect. The archiver keeps trying.
	markTimeout = 5 * time.Second
)

// Delete implements [httpapi.Maintenance].
//
// It unregisters the database first, so that its last position is final when the deletion records it. After a crash
// between the two steps, the database is merely unregistered, and the request can be repeated.
func (g *registrar) Delete(ctx context.Context, name string) (_ api.Deleted, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("delete %s: %w", name, toAPIError(err))
		}
	}()
	r, err := g.roles.Serving(ctx)
	if err != nil {
		return api.Deleted{}, err
	}
	s := g.cluster.State()
	if !s.IsRegistered(name) && !s.IsUnregistered(name) {
		return api.Deleted{}, api.ErrUnknownDatabase
	}
	if s.IsRegistered(name) {
		resume, err := g.archiveLastCommits(ctx, r, name)
		defer resume()
		if err != nil {
			return api.Deleted{}, fmt.Errorf("%w: the archive lacks the last commits, so nothing was deleted; "+
				"retry, because a switchover can interrupt the upload; "+
				"if the archive keeps failing and you can do without those commits, unregister the database first: %w", api.ErrRefused, err)
		}
	}
	// A concurrent request may have deleted this database already, and its name may be in use again.
	previous := s.Deleted[name].TXID
	if previous != g.cluster.State().Deleted[name].TXID {
		return api.Deleted{}, api.ErrUnknownDatabase
	}
	if err := g.unregister(ctx, name); err != nil {
		return api.Deleted{}, err
	}
	c := state.DeleteDatabase{Name: name,
		End: walstream.Position{Epoch: r.Epoch, TXID: max(g.shared.TXLog.Last(name).TXID, previous+1)}}
	if previous != g.cluster.State().Deleted[name].TXID {
		return api.Deleted{}, api.ErrUnknownDatabase
	}
	if err := g.cluster.Propose(ctx, state.Command{DeleteDatabase: &c}); err != nil {
		return api.Deleted{}, fmt.Errorf("the database is unregistered, but may not be deleted; repeat the command: %w", err)
	}
	g.log.Warn("deleted a database", "database", name, "incarnation", uint64(previous+1), "last_txid", uint64(c.End.TXID))
	result := g.awaitPurges(ctx, c)
	if err := g.markInArchive(ctx, r, name); err != nil {
		result.Warning = fmt.Sprintf("the archive has not recorded the deletion yet, so a disaster recovery could restore "+
			"the database; the primary keeps trying: %v", err)
	}
	result.Incarnation = (previous + 1).String()
	if result.Archived = r.Archiver != nil; result.Archived && !s.IsRegistered(name) {
		end := g.archivedUpTo(ctx, name, previous+1)
		if result.Archived = end > 0; result.Archived && end < c.End.TXID && result.Warning == "" {
			result.Warning = fmt.Sprintf("the archive lacks transactions %d to %d", uint64(end+1), uint64(c.End.TXID))
		}
	}
	return result, nil
}

// archivedUpTo returns the last archived transaction of an incarnation, or 0 if none was found. A database that was
// unregistered before its deletion may never have been uploaded, or only in part.
func (g *registrar) archivedUpTo(ctx context.Context, name string, incarnation walstream.TXID) walstream.TXID {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	p, err := g.archive.Load().FindIn(ctx, g.archive.Load().RestoreSources(), name, restore.Target{Incarnation: incarnation}, markTimeout/2)
	if err != nil {
		return 0
	}
	return p.Plan.TXID
}

// markInArchive gives the archive a moment to record the registration of a name, in case the node stops next.
// After a failure, the archiver retries and reports the error in the status.
func (g *registrar) markInArchive(ctx context.Context, r *role.Session, name string) error {
	if r.Archiver == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	return r.Archiver.Mark(ctx, name)
}

// awaitPurges waits for the live permanent members to remove a deleted database, and reports where files remain.
func (g *registrar) awaitPurges(ctx context.Context, c state.DeleteDatabase) api.Deleted {
	others, cancel := context.WithTimeout(ctx, purgeTimeout)
	defer cancel()
	members := slices.DeleteFunc(g.cluster.State().Permanent(), func(m state.Node) bool { return m.Witness })
	purged := make([]catalog.Purged, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		// A member that fails to respond keeps a zero result, and is reported as pending.
		if m.ID == g.cluster.Self() {
			all.Go(func() { purged[i], _ = g.awaitPurged(ctx, "", c) })
		} else if g.cluster.Alive(m.ID) {
			all.Go(func() { _ = g.cluster.Call(others, m.ID, methodPurged, c, &purged[i]) })
		}
	}
	all.Wait()
	result := api.Deleted{Database: c.Name}
	for i, p := range purged {
		if p.End.IsZero() {
			result.Pending = append(result.Pending, members[i].Name)
		} else if p.Kept != "" {
			result.Kept = append(result.Kept, api.KeptFile{Node: members[i].Name, Path: p.Kept})
		}
	}
	return result
}

// awaitPurged implements methodPurged.
func (g *registrar) awaitPurged(ctx context.Context, _ string, c state.DeleteDatabase) (catalog.Purged, error) {
	for {
		changed := g.registry.Changed()
		if p := g.registry.Purged(c.Name); p.End.Compare(c.End) >= 0 {
			return p, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return catalog.Purged{}, ctx.Err()
		}
	}
}

// handleDeletions registers the RPC methods of this file.
func (g *registrar) handleDeletions() {
	g.cluster.Server.Handle(methodPurged, member.Method(g.awaitPurged))
	g.cluster.Server.Handle(methodDeletions, member.Method(func(context.Context, string, member.Empty) (uint64, error) {
		return g.cluster.State().Deletions, nil
	}))
}

// learnDeletions sets g.caughtUp once this node's cluster state has every deletion that the primary's has. A
// node that was down can know the primary before it has caught up with Raft.
func (g *registrar) learnDeletions(ctx context.Context, primary string) {
	for retry := new(backoff.Backoff); g.caughtUp.Load() == nil && ctx.Err() == nil; {
		var count uint64
		call, cancel := context.WithTimeout(ctx, purgeTimeout)
		err := g.cluster.Call(call, primary, methodDeletions, member.Empty{}, &count)
		if err == nil {
			err = g.cluster.Await(call, func(s *state.State) bool { return s.Deletions >= count })
		}
		cancel()
		if err == nil {
			g.caughtUp.CompareAndSwap(nil, g.cluster.State())
			return
		}
		retry.Wait(ctx)
	}
}
