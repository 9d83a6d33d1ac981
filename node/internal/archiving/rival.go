package archiving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/walstream/durable"
)

// A disk image has the cluster's ID, token and epochs, so it passes the ownership checks. Restores read the highest
// epoch. An image that replaces the cluster must therefore move above the archive's epoch, and an image that runs
// beside the cluster must not write at all. This file tells the two apart.

const (
	// resetMargin is how many epochs a reset cluster skips, because the abandoned history may have had terms that
	// never reached the archive. A restore by time relies on this being far less than a recovery skips.
	// It also recognizes a reset by this distance; see resetSkip in archive/internal/series.
	resetMargin = 100
	// recordStopTimeout limits how long recording a shutdown in the archive delays that shutdown.
	recordStopTimeout = 2 * time.Second
)

// claimant is a cluster that wants to write to a destination, as one of its nodes sees it.
type claimant struct {
	epoch, recovered uint64
	term             owner.Term
	address          string   // of this node
	peers            []string // addresses of the other members
	sole             bool     // this node is the only voter
	held             bool     // this process has written to the destination
	refusedAt        uint64   // the archive's epoch when this data directory was found to be a copy, or 0
}

// ruling is the result of [claimant.judge]. The zero value admits the claimant.
type ruling struct {
	refusal  string // why the claimant must not write
	watch    bool   // the claimant must not write if the recorded primary is still uploading
	overtake bool   // the claimant must first move above the recorded epoch
}

func termOf(s *state.State) owner.Term {
	return owner.Term{Began: s.Began(), Node: s.Primary.Node, Since: s.Primary.Since}
}

// laterTerm reports whether o records a higher epoch than the given one, or another term with the same number.
func laterTerm(o owner.Owner, epoch uint64, t owner.Term) bool {
	return o.Epoch > epoch || o.Epoch == epoch && !o.Term.Since.Equal(t.Since)
}

// judge decides on a record with the claimant's cluster ID and token. It assumes that the claimant is not deposed.
func (c claimant) judge(o owner.Owner) ruling {
	listed := slices.ContainsFunc(o.Members, func(m owner.Member) bool { return m.Address == c.address })
	strangers := slices.ContainsFunc(o.Members, func(m owner.Member) bool {
		return m.Address != c.address && !slices.Contains(c.peers, m.Address)
	})
	later, related := laterTerm(o, c.epoch, c.term), o.Term.Began == 0 || o.Term.Began == c.term.Began
	switch {
	case o.Epoch == c.epoch && !later:
		return ruling{}
	case later && !related:
		return ruling{refusal: "another instance has taken it over"}
	// The operator has chosen this cluster, with --adopt-archive or with lsnode recover.
	case o.Term.Began != 0 && o.Term.Node == "" && (listed || !later), o.Recovered != c.recovered:
		return ruling{overtake: later}
	// Restarts raise a copy's epoch until it looks like a successor. Only the operator's choice skips further.
	case c.refusedAt != 0 && !state.FromRecovery(c.epoch, c.refusedAt):
		return ruling{refusal: "this node was started from an image or a copy while another instance used the archive"}
	case !later: // an ordinary successor, unless the recorded primary is this node at another address
		return ruling{watch: c.sole && !c.held && !listed && o.Term.Node == c.term.Node && !o.Term.Stopped}
	case c.held:
		return ruling{refusal: "another instance has taken it over"}
	case o.Term.Stopped:
		return ruling{overtake: true}
	case strangers:
		return ruling{refusal: "it is ahead of this node, and its cluster may still be running at other addresses"}
	}
	return ruling{watch: true, overtake: true}
}

// refusalPath returns the path of the file that stores claimant.refusedAt.
func (s *destination) refusalPath() string { return s.extraMarkerPath(s.url) + ".refused" }

// claimant describes this node's cluster in the given state, except for claimant.held.
func (s *destination) claimant(now *state.State) claimant {
	member := s.archives.Cluster
	c := claimant{epoch: now.Primary.Epoch, recovered: now.Recovered, term: termOf(now), address: member.Address(),
		sole: member.SoleVoter()}
	for _, m := range now.Permanent() {
		if m.ID != member.Self() {
			c.peers = append(c.peers, m.Address)
		}
	}
	if text, err := os.ReadFile(s.refusalPath()); err == nil {
		c.refusedAt, _ = strconv.ParseUint(string(text), 10, 64) // a damaged file counts as absent
	}
	return c
}

// admitLocked implements [owner.Expect].Admit for the primary in the given state. The caller must hold s.mu.
func (s *destination) admitLocked(ctx context.Context, o owner.Owner, now *state.State) error {
	a, c := s.archives, s.claimant(now)
	c.held = s.epoch != 0
	r := c.judge(o)
	if r == (ruling{}) {
		if c.refusedAt != 0 {
			return durable.Remove(s.refusalPath())
		}
		return nil
	}
	// A lease that is valid after the record was read shows that no successor has written the record.
	if term := a.Roles.Session(); term == nil || uint64(term.Epoch) != c.epoch || !term.Valid() {
		return fmt.Errorf("claim archive %s: %w", s.url, dbfile.ErrDeposed)
	}
	if r.watch {
		if err := a.checkQuiet(ctx, s.store, o, shortWatch); errors.Is(err, errUploading) {
			r.refusal = err.Error()
		} else if err != nil {
			return err
		}
	}
	if r.refusal != "" {
		err := fmt.Errorf("archive %s: %w (epoch %d, %s): %s; give a copy its own archive; if this is the cluster to keep, "+
			"stop the other one and restart this node with lsnode run --adopt-archive",
			s.url, owner.ErrOutlived, o.Epoch, o.Places(), r.refusal)
		if !c.held && c.refusedAt < o.Epoch {
			err = errors.Join(err, durable.Replace(s.refusalPath(), strconv.AppendUint(nil, o.Epoch, 10)))
		}
		return err
	}
	if !r.overtake {
		return nil
	}
	a.Shared.Logger.Warn("the archive is ahead of this cluster, as after a reset to a disk image or --adopt-archive; "+
		"continuing in a later epoch; the abandoned history stays restorable, see lsnode archive list",
		"archive", s.url, "epoch", c.epoch, "archived_epoch", o.Epoch)
	// The next primary replaces the abandoned history's record of migrations only if it has one of its own.
	if len(now.TaskHistory().Tasks) == 0 {
		if err := s.store.Delete(ctx, layout.TasksKey); err != nil {
			a.Shared.Logger.Warn("cannot delete the abandoned record of lsnode once", "archive", s.url, "error", err)
		}
	}
	return fmt.Errorf("move beyond epoch %d of archive %s: %w", o.Epoch, s.url, a.Cluster.GoBeyond(ctx, o.Epoch+resetMargin))
}

// isWriter reports whether o names the current primary as the archive's writer.
func (a *Archives) isWriter(o owner.Owner) bool {
	now := a.Cluster.State()
	return o.Cluster == a.Cluster.ID() && o.Floor <= now.Began() && o.Epoch == now.Primary.Epoch &&
		o.Term.Since.Equal(now.Primary.Since)
}

// ConfirmOwner checks that the primary may write to the destination, without trusting an earlier check.
func (a *archiverNode) ConfirmOwner(ctx context.Context) error {
	st, err := a.Store(ctx)
	if err != nil {
		return err
	}
	if o, err := owner.Read(ctx, st); err == nil && a.archives.isWriter(o) {
		return nil
	}
	a.dest.mu.Lock()
	defer a.dest.mu.Unlock()
	a.dest.ownerCheckedAt = time.Time{}
	_, err = a.dest.writableStoreLocked(ctx, false)
	return err
}

// recordStop records in each destination that the cluster's only voter shuts down. A host that then starts from the
// archive or from an image need not watch for uploads. A failure costs only that wait.
func (a *Archives) recordStop(ctx context.Context) {
	if !a.Cluster.SoleVoter() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recordStopTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, dest := range a.destinations {
		all.Go(func() {
			dest.mu.Lock() // a concurrent refresh of the record would make the write fail
			defer dest.mu.Unlock()
			var o owner.Owner
			st, err := a.OpenStore(ctx, dest.url)
			if err == nil {
				o, err = owner.Read(ctx, st)
			}
			if next := o; err == nil && a.isWriter(o) {
				next.Term.Stopped = true
				err = o.Replace(ctx, st, next)
			}
			if err != nil {
				a.Shared.Logger.Debug("cannot record the shutdown in the archive", "archive", dest.url, "error", err)
			}
		})
	}
	go func() { all.Wait(); cancel() }() // a hung mount ignores ctx
	<-ctx.Done()
}
