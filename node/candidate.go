package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/maxprocs"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"golang.org/x/sync/errgroup"
)

// advanceAtOnce is how many databases are brought to their targets at a time.
const advanceAtOnce = 4

// Positions implements [cluster.Data]: from its beginning nothing is accepted
// in the name of a lower epoch.
func (n *Node) Positions(ctx context.Context, epoch uint64, line state.Line) (map[string]state.Position, error) {
	n.shared.Gate.Promise(walstream.Epoch(epoch))
	if err := n.shared.TXLog.Sync(ctx); err != nil {
		return nil, fmt.Errorf("make the log durable: %w", err)
	}
	positions := map[string]state.Position{}
	for _, name := range n.shared.TXLog.Databases() {
		last := n.shared.TXLog.Durable(name)
		cut := n.shared.LastOnTimelineOf(line, name, last)
		if !cut.IsZero() {
			positions[name] = cut
		}
	}
	return positions, nil
}

// Prepare does nothing any more. It stays for programs that call it.
func (n *Node) Prepare() {}

// Advance implements [cluster.Data]: logs and files stand at the targets on
// return, the files fenced still.
func (n *Node) Advance(ctx context.Context, epoch uint64, line state.Line,
	targets map[string]promote.Target) (map[string]state.Position, error) {
	maxprocs.Boost()
	n.databases.Reclaim()
	var mu sync.Mutex
	starts, lost := map[string]state.Position{}, 0
	group, advancing := errgroup.WithContext(ctx) // which ends before the log is synced
	group.SetLimit(advanceAtOnce)
	for name, target := range targets {
		if target.Position.IsZero() {
			continue
		}
		group.Go(func() error {
			d, err := n.databases.Get(name)
			if err == nil {
				err = n.advance(advancing, d, walstream.Epoch(epoch), line, target)
			}
			gone := errors.Is(err, database.ErrLost)
			if err != nil && !gone {
				return fmt.Errorf("bring %s to %s: %w", name, target.Position, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if gone {
				lost++
			}
			starts[name] = n.shared.TXLog.Last(name)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	// The others go on without those that nobody has. With nothing else to serve, whoever is away is
	// waited for: it may have what no log here has.
	if lost > 0 && lost == len(starts) && !n.others.AllAlive() {
		return nil, database.ErrLost
	}
	return starts, n.shared.TXLog.Sync(ctx)
}

// advance brings one database to its target.
func (n *Node) advance(ctx context.Context, d *database.Database, epoch walstream.Epoch, line state.Line,
	target promote.Target) error {
	goal := target.Position
	own := n.shared.TXLog.Last(d.Name) == goal
	alone := n.cluster.SoleVoter()
	if alone && own && line.Newest() >= n.cluster.State().Recovered {
		// Nobody else can have been primary: what the application wrote meanwhile
		// goes on top. The file stays open for writing. (Not after a recovery, by
		// which a node that had been one of several, and perhaps a follower, is alone.)
		// Without a file its database is refused until there is one.
		return d.OpenIfExists(ctx)
	}
	// An open transaction keeps this node from being primary, not the cluster from having one:
	// another node is let lead instead.
	var nobodyElse func(context.Context) bool
	if own {
		nobodyElse = func(ctx context.Context) bool { return !n.others.AnyHasReplica(ctx, d.Name) }
	}
	repair, err := d.SettleCandidate(ctx, line, catalog.FenceWait, nobodyElse)
	if errors.Is(err, dbfile.ErrAbsent) && alone {
		return nil // refused until there is a file
	}
	if errors.Is(err, dbfile.ErrAbsent) {
		repair, err = true, nil
	}
	if err != nil {
		return err
	}
	err = n.fetchTarget(ctx, d, epoch, line, target, repair)
	if err != nil && own && n.others.NoneHasReplica(ctx, d) {
		d.Progress.SetState(api.StateRefused, database.ErrLost)
		return database.ErrLost
	}
	if err != nil {
		return err
	}
	if last := n.shared.TXLog.Last(d.Name); last != goal {
		return fmt.Errorf("its log stands at %s", last)
	}
	return nil
}

// errBeyondRepair says that a candidate can't make its file fit its log.
var errBeyondRepair = errors.New("its file differs from its log, and no other node that has answered can repair it")

// fetchTarget gets what a database lacks from whoever reaches its target, the
// first that succeeds, and mends its file first if it needs that: from this
// node's own log where that is the one.
func (n *Node) fetchTarget(ctx context.Context, d *database.Database, epoch walstream.Epoch, line state.Line,
	target promote.Target, repair bool) error {
	err := errBeyondRepair
	for _, from := range target.From {
		switch {
		case archivevoter.Is(from):
			err = n.vote.Fetch(ctx, d, epoch, line, target, &repair)
		case from != n.cluster.Self():
			err = n.fetchFrom(ctx, d, epoch, line, target, from, &repair)
			if refused := new(pull.RemoteError); errors.As(err, &refused) && !errors.Is(err, pull.ErrBusy) { // it is alive
				err = &cluster.SourceError{Node: from, Err: err}
			}
		case repair:
			err = d.RepairFromLog(ctx)
			repair = err != nil
		default:
			err = nil
		}
		if err == nil {
			return nil
		}
	}
	return err
}

func (n *Node) fetchFrom(ctx context.Context, d *database.Database, epoch walstream.Epoch, line state.Line,
	target promote.Target, from string, repair *bool) error {
	dial := n.roles.PullDialer(from)
	if *repair {
		if err := d.RestoreReplica(ctx, epoch, dial, line); err != nil {
			return err
		}
		*repair = false
	}
	query := pull.Since{Database: d.Name, After: n.shared.TXLog.Last(d.Name), Until: target.Position}
	return d.PullFrom(ctx, epoch, line, dial, query)
}

// CaughtUp implements [cluster.Data].
func (n *Node) CaughtUp(id string) bool {
	r := n.roles.Session()
	if r == nil || !r.Barrier.Holds(r.Ctx, id) {
		return false
	}
	if id == n.cluster.Self() {
		// With two voters the question may be whether this one can do alone.
		return len(n.cluster.VotingHosts()) > 2 || n.confirmer.MayBeSole()
	}
	return n.heartbeats.CaughtUp(id)
}

// Expect implements [cluster.Data].
func (n *Node) Expect(nodes []string) (release func()) {
	r := n.roles.Session()
	if r == nil {
		return func() {}
	}
	var near []string
	for _, id := range nodes {
		if id != n.cluster.Self() && n.heartbeats.CaughtUp(id) {
			near = append(near, id)
		}
	}
	return r.Barrier.Expect(r.Ctx, near)
}

// NoPromote implements [cluster.Data]: who can't write to a disk leaves it to others, if there are any.
func (n *Node) NoPromote() bool {
	return n.cfg.NoPromote || !n.cluster.SoleVoter() && n.disks.Err() != nil
}

// DiskFull implements [cluster.DiskData].
func (n *Node) DiskFull() bool { return n.disks.Full() }

var (
	_ cluster.Data     = (*Node)(nil)
	_ cluster.DiskData = (*Node)(nil)
)

// Follow implements [cluster.Data].
func (n *Node) Follow(ctx context.Context, t cluster.Term) error {
	maxprocs.Boost() // all databases begin at once
	return n.following.Follow(ctx, t, n.verifier.ExamineWritten)
}
