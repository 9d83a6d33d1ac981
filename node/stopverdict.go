package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
)

// A backlog lists the commits that a primary had not delivered when its term ended.
type backlog struct {
	epoch        uint64
	unreplicated map[string]walstream.Position // the log's end, by database; zero for a new database without a log
	unlogged     []string                      // the new database files that the term has not read
	ended        time.Time                     // zero for a sole voter
	unarchived   []string
	undrained    []string // the databases that may have a commit which is not even logged
	stopping     bool     // the term ended during the shutdown
}

// backlogOf returns the backlog of a term that has ended.
func (n *Node) backlogOf(r *role.Session) *backlog {
	b := &backlog{epoch: uint64(r.Epoch), stopping: n.notice.stopping()}
	if n.cluster.SoleVoter() { // its files stay writable, so only the commits before its final upload count
		return b
	}
	b.unarchived = n.archives().Unarchived(r)
	for name := range r.Undrained.Range {
		b.undrained = append(b.undrained, name.(string))
	}
	slices.Sort(b.undrained)
	b.ended = time.Now()
	// This precedes ownCommits, so that a registration that completes meanwhile cannot hide a database from both.
	stranded := slices.DeleteFunc(n.databases.Names(), func(name string) bool { return !n.strands(r, name) })
	quorum, line := majority.Of(len(n.cluster.Voters())), n.cluster.State().Line()
	b.unreplicated = n.ownCommits(r)
	maps.DeleteFunc(b.unreplicated, func(name string, end walstream.Position) bool {
		start, begun := line.Start(name, b.epoch)
		d := n.databases.Known(name)
		late := begun && start.IsZero() && d != nil && !d.HandedOver() && !d.Missing() // new, and missed by the last drain
		return n.transferred(r) && !late || quorum.Reached(len(r.Barrier.Holders(name, end)))
	})
	for _, name := range stranded {
		if end := n.shared.TXLog.Last(name); end.IsZero() {
			b.unlogged = append(b.unlogged, name)
		} else {
			b.unreplicated[name] = end
		}
	}
	return b
}

// strands reports whether a term has ended before it could register a database to which an application may have
// committed. Nothing keeps applications from creating a file, even without a quorum.
func (n *Node) strands(r *role.Session, name string) bool {
	d := n.databases.Peek(name)
	if d == nil || n.cluster.State().IsRegistered(name) {
		return false
	}
	if h, logged := n.shared.TXLog.LastHeader(name); logged {
		return h.Post.Epoch == r.Epoch && h.PageCount > 1 && !d.Missing()
	}
	return n.isNew(r, d)
}

// inspectUnlogged adds the new files with rows to the unreplicated databases, including those that have appeared since
// the term. It runs at the exit, because the next primary may be waiting for the end of the term.
func (n *Node) inspectUnlogged(b *backlog) {
	if b.ended.IsZero() {
		return
	}
	_ = n.registry.Discover() // the watcher logs a failure
	for _, name := range n.databases.Names() {
		d := n.databases.Peek(name)
		if d == nil {
			continue
		}
		_, unread := slices.BinarySearch(b.unlogged, name)
		if (unread || !n.registry.AppearedAt(d.Path).Before(b.ended)) && d.Unadopted(context.Background()) {
			b.unreplicated[name] = walstream.Position{}
		}
	}
}

// verdict returns an error if the backlog is still this node's concern. A later primary archives the commits that it
// has, and status reports the others as quarantined or stranded.
func (b *backlog) verdict(s *state.State) error {
	succeeded, line := s.Primary.Epoch > b.epoch, s.Line()
	var alone, stranded []string
	for _, name := range slices.Sorted(maps.Keys(b.unreplicated)) {
		switch start, _ := line.Start(name, s.Primary.Epoch); {
		case succeeded && !b.stopping:
		case !s.IsRegistered(name), succeeded && start.IsZero():
			stranded = append(stranded, name)
		case !succeeded, !line.OnLine(name, b.unreplicated[name]):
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
func (n *Node) checkDelivered() error {
	path, s := filepath.Join(n.cfg.DataDir, "failed-stop.json"), n.cluster.State()
	var last failedStop
	recorded := durable.ReadJSON(path, 1, &last) == nil
	if b := n.backlog.Load(); b != nil && n.cluster.Removal() == nil {
		n.inspectUnlogged(b)
		if err := b.verdict(s); err != nil {
			record := failedStop{Version: 1, Cluster: n.cluster.ID(), Epoch: b.epoch, Error: err.Error()}
			return errors.Join(err, durable.WriteJSON(path, record, 0o600))
		}
	}
	switch {
	case !recorded:
		return nil
	case last.Cluster == n.cluster.ID() && s.Primary.Epoch <= last.Epoch && n.cluster.Removal() == nil:
		return errors.New(last.Error)
	}
	return durable.Remove(path)
}
