package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
)

// A backlog lists the commits that a primary had not delivered when its term ended.
type backlog struct {
	epoch        uint64
	unreplicated map[string]walstream.Position // the log's end, by database
	unarchived   []string
	unlisted     []archiving.UnlistedUploads
	undrained    []string // the databases that may have a commit which is not even logged
	stopping     bool     // the term ended during the shutdown
}

// EndTerm records the backlog of a term that has ended, for the exit status.
func (h *Coordinator) EndTerm(r *role.Session) { h.backlog.Store(h.backlogOf(r)) }

// backlogOf returns the backlog of a term that has ended.
func (h *Coordinator) backlogOf(r *role.Session) *backlog {
	b := &backlog{epoch: uint64(r.Epoch), stopping: h.notice.stopping()}
	if h.Cluster.SoleVoter() { // its files stay writable, so only the commits before its final upload count
		return b
	}
	b.unarchived, b.unlisted = h.Archives().Unarchived(r), h.Archives().Unlisted(r)
	for name := range r.Undrained.Range {
		b.undrained = append(b.undrained, name.(string))
	}
	slices.Sort(b.undrained)
	// This precedes ownCommits, so that a registration that completes meanwhile cannot hide a database from both.
	orphans := slices.DeleteFunc(h.Databases.Names(), func(name string) bool { return !h.Strays.Orphaned(name) })
	quorum, line := majority.Of(len(h.Cluster.Voters())), h.Cluster.State().Timeline()
	b.unreplicated = h.ownCommits(r)
	maps.DeleteFunc(b.unreplicated, func(name string, end walstream.Position) bool {
		start, begun := line.Start(name, b.epoch)
		d := h.Databases.Known(name)
		late := begun && start.IsZero() && d != nil && !d.Handover.Done() && !d.Missing() // new, and missed by the last drain
		return h.Transferred(r) && !late || quorum.Reached(len(r.Barrier.Holders(name, end)))
	})
	for _, name := range orphans {
		b.unreplicated[name] = h.TXLog.Last(name)
	}
	return b
}

// verdict returns an error if the backlog is still this node's concern. A later primary archives the commits that it
// has, and status reports the others as quarantined or stranded.
func (b *backlog) verdict(s *state.State) error {
	succeeded, line := s.Primary.Epoch > b.epoch, s.Timeline()
	var alone, stranded []string
	for _, name := range slices.Sorted(maps.Keys(b.unreplicated)) {
		switch start, _ := line.Start(name, s.Primary.Epoch); {
		case succeeded && !b.stopping:
		case !s.IsRegistered(name): // package stray judges the file
		case succeeded && start.IsZero():
			stranded = append(stranded, name)
		case !succeeded, !line.Contains(name, b.unreplicated[name]):
			alone = append(alone, name)
		}
	}
	switch {
	case len(stranded) > 0:
		return fmt.Errorf("the last commits of %s are only on this node, and the cluster has no replica of %s; restart it now, "+
			"and make it primary with lsnode switchover --to NODE",
			strings.Join(append(alone, stranded...), ", "), strings.Join(stranded, ", "))
	case len(alone) > 0 && succeeded:
		return fmt.Errorf("the last commits of %s are only on this node, and the other nodes have continued without them; "+
			"restart it and run lsnode quarantine list", strings.Join(alone, ", "))
	case len(alone) > 0:
		return fmt.Errorf("the last commits of %s are only on this node; "+
			"restart it before the other nodes continue without them", strings.Join(alone, ", "))
	case len(b.undrained) > 0 && (!succeeded || b.stopping):
		return fmt.Errorf("a write transaction on %s was open when this node stopped being primary, "+
			"or the lease expired before the node could check; "+
			"if a transaction has committed, the commit is only on this node, which quarantines it", strings.Join(b.undrained, ", "))
	case len(b.unarchived) > 0 && !succeeded:
		return fmt.Errorf("the last commits of %s are not archived, and no other node has taken over; "+
			"start a majority of the voters to archive them", strings.Join(b.unarchived, ", "))
	}
	return nil
}

// failedStop is the record of a shutdown that left commits undelivered.
type failedStop struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
	Error   string `json:"error"`
}

// checkDelivered returns an error if this node exits with commits from its last term as primary that no quorum or no
// archive has. It records the error, because a restart alone does not deliver them.
func (h *Coordinator) checkDelivered() error {
	path, s := filepath.Join(h.Config.DataDir, "failed-stop.json"), h.Cluster.State()
	var last failedStop
	recorded := durable.ReadJSON(path, 1, &last) == nil
	if b := h.backlog.Load(); b != nil && h.Cluster.Removal() == nil {
		if err := b.verdict(s); err != nil {
			record := failedStop{Version: 1, Cluster: h.Cluster.ID(), Epoch: b.epoch, Error: err.Error()}
			return errors.Join(err, durable.WriteJSON(path, record, 0o600))
		}
	}
	switch {
	case !recorded:
		return nil
	case last.Cluster == h.Cluster.ID() && s.Primary.Epoch <= last.Epoch && h.Cluster.Removal() == nil:
		return errors.New(last.Error)
	}
	return durable.Remove(path)
}

// awaitListings waits until restores can find the uploads of this node's last term as primary. A successor does not
// relieve this node of that: it does not know the uploads, and may be stopping too.
func (h *Coordinator) awaitListings() error {
	b := h.backlog.Load()
	if b == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), h.deadline.transferLeft())
	defer cancel()
	return h.Archives().AwaitListings(ctx, b.unlisted)
}

// checkFenced returns an error that names each database that could not be made read-only before this node
// stopped. It returns nil if this node is the only voter, whose databases stay writable.
func (h *Coordinator) checkFenced() error {
	if h.Cluster.SoleVoter() {
		return nil
	}
	var errs []error
	for _, d := range h.Databases.All() {
		if d.Unfenced() {
			errs = append(errs,
				fmt.Errorf("fence database %s: an application or a backup has a write transaction open on %s; "+
					"if it commits, the commit stays on this node only and is quarantined when lsnode next runs here",
					d.Name, d.Path))
		}
	}
	return errors.Join(errs...)
}
