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
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// recordStopTimeout limits how long recording a shutdown in the archive delays that shutdown.
const recordStopTimeout = 2 * time.Second

// refusalPath returns the path of the file that stores claimant.refusedAt.
func (s *destination) refusalPath() string { return s.extraMarkerPath(s.url) + ".refused" }

// claimant describes this node's cluster in the given state, except for claimant.held and claimant.adopt.
func (s *destination) claimant(now *state.State) claimant {
	local := s.archives.Cluster
	c := claimant{State: now, keys: s.archives.Keys(), address: local.Address(), sole: local.SoleVoter(),
		restored: s.restored.Load()}
	for _, m := range now.Permanent() {
		if m.ID != local.Self() {
			c.peers = append(c.peers, m.Address)
		}
	}
	if text, err := os.ReadFile(s.refusalPath()); err == nil {
		c.refusedAt, _ = strconv.ParseUint(string(text), 10, 64) // a damaged file counts as absent
	}
	return c
}

// consult returns the ruling on the record o, and surveys the destination if the ruling depends on that.
func (s *destination) consult(ctx context.Context, st store.Store, c claimant, o owner.Owner) (ruling, error) {
	r := c.judge(o, nil)
	if !r.survey {
		return r, nil
	}
	h, err := s.survey(ctx, st, c, o)
	if err != nil {
		return r, err
	}
	return c.judge(o, h), nil
}

const unrelatedRemedy = "to continue from the archive, stop all nodes, move their data directories and database files away, " +
	"and start again; to keep this cluster's data, give it another archive: replace this URL with an empty prefix or directory"

// refuse returns the error for a ruling's refusal, with the remedies.
func (r ruling) refuse(url string, o owner.Owner) error {
	remedy := "give a copy its own archive; if this is the cluster to keep, " +
		"stop the other one and restart this node with lsnode run --adopt-archive"
	if r.unrelated {
		remedy = unrelatedRemedy
	}
	if o.Cluster == "" {
		return fmt.Errorf("archive %s has no %s, and %s; %s", url, layout.ClusterKey, r.refusal, remedy)
	}
	return fmt.Errorf("archive %s: %w (epoch %d, %s): %s; %s", url, owner.ErrOutlived, o.Epoch, o.MemberList(), r.refusal, remedy)
}

// surveyedRefusal is a refusal that took a survey. It stands until the record or the term changes, because every failed
// upload repeats the claim. Without a record, it stands for ownershipTTL.
type surveyedRefusal struct {
	err         error
	epoch       uint64
	written, at time.Time
}

// admitLocked implements [owner.Expect].Admit for the primary in the given state. The caller must hold s.mu.
func (s *destination) admitLocked(ctx context.Context, o owner.Owner, now *state.State) error {
	a, c, epoch := s.archives, s.claimant(now), now.Primary.Epoch
	c.held = s.epoch != 0
	if last := s.refused; last.epoch == epoch && last.written.Equal(o.Written) && (o.Cluster != "" || time.Since(last.at) < ownershipTTL) {
		return last.err
	}
	r, err := s.consult(ctx, s.store, c, o)
	if err != nil {
		return err
	}
	if r == (ruling{}) {
		if c.refusedAt != 0 {
			return durable.Remove(s.refusalPath())
		}
		return nil
	}
	// A lease that is valid after the record was read shows that no successor has written the record.
	if term := a.Role.Session(); term == nil || uint64(term.Epoch) != epoch || !term.Valid() {
		return fmt.Errorf("claim archive %s: %w", s.url, dbfile.ErrDeposed)
	}
	if r.refusal != "" && c.judge(o, nil).survey {
		s.refused = surveyedRefusal{r.refuse(s.url, o), epoch, o.Written, time.Now()}
		return s.refused.err
	}
	if r.probe {
		if err := a.checkMembersDown(ctx, c, o); err != nil {
			return fmt.Errorf("claim archive %s: %w", s.url, err)
		}
	}
	if r.watch {
		if err := checkQuiet(ctx, s.store, o, shortWatch, a.Logger); errors.Is(err, errUploading) {
			r.refusal = err.Error()
		} else if err != nil {
			return err
		}
	}
	if r.refusal != "" {
		err := r.refuse(s.url, o)
		if !c.held && c.refusedAt < o.Epoch {
			err = errors.Join(err, durable.Replace(s.refusalPath(), strconv.AppendUint(nil, o.Epoch, 10)))
		}
		return err
	}
	if r.reset && s.abandoned != max(o.Epoch, r.overtake) { // the term after the overtaking finds the same record
		s.abandoned = max(o.Epoch, r.overtake)
		a.announce("the archive is ahead of this cluster, as after a reset to a disk image or --adopt-archive; "+
			"continuing in a later epoch; the abandoned history stays restorable, see lsnode archive list",
			s.url, "epoch", epoch, "archived_epoch", s.abandoned)
		// The next primary replaces the abandoned history's record of migrations only if it has one of its own.
		if len(now.TaskHistory().Tasks) == 0 {
			if err := s.store.Delete(ctx, layout.TasksKey); err != nil {
				a.Logger.Warn("cannot delete the abandoned record of lsnode once", "archive", s.url, "error", err)
			}
		}
	}
	if r.overtake == 0 {
		return nil
	}
	return fmt.Errorf("move beyond epoch %d of archive %s: %w", r.overtake, s.url, a.Cluster.GoBeyond(ctx, r.overtake+layout.ResetSkip))
}

// announce reports that the history in an archive starts anew, as a warning and as an event.
func (a *Archives) announce(message, url string, args ...any) {
	a.Logger.Warn(message, append([]any{"archive", url}, args...)...)
	a.Events.Add(events.Event{Type: events.Archive, Change: events.ChangeBegun, Reason: url + ": " + message})
}

// checkMembersDown returns an error if a member that o lists responds, unless it is one of the claimant's.
func (a *Archives) checkMembersDown(ctx context.Context, c claimant, o owner.Owner) error {
	alive, _, err := a.probeMembers(ctx, o, a.Cluster.Tokens()[0], append(c.peers, c.address))
	for _, address := range alive {
		// A host with several addresses may now advertise another one. A copy of a member has its node ID too, so
		// compare the processes.
		life := a.lifeAt(ctx, address)
		if life == "" || life != a.ProcessID &&
			!slices.ContainsFunc(c.peers, func(peer string) bool { return a.lifeAt(ctx, peer) == life }) {
			return fmt.Errorf("the cluster that uses it is running at %s; stop that cluster", address)
		}
	}
	return err
}

// lifeAt returns the ID of the process that responds at an address, or "" if it is unknown.
func (a *Archives) lifeAt(ctx context.Context, address string) string {
	ctx, cancel := context.WithTimeout(ctx, memberProbeTimeout)
	defer cancel()
	var ping member.PingAnswer
	_ = a.Cluster.CallAddress(ctx, address, member.MethodPing, member.Empty{}, &ping) // a failure leaves the ID empty
	return ping.Life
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
				a.Logger.Debug("cannot record the shutdown in the archive", "archive", dest.url, "error", err)
			}
		})
	}
	go func() { all.Wait(); cancel() }() // a hung mount ignores ctx
	<-ctx.Done()
}
