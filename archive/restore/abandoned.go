package restore

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// planAbandoned returns a plan for t.Time in a history that a cluster abandoned when it was reset to a disk image. It
// returns nil unless that history comes closer to the time than current, which is the plan on the newest timeline or nil.
//
// The history that a recovery or takeover leaves behind may be that of a second cluster, such as a rehearsal, so only
// [Target.Epoch] selects it.
func (s *Source) planAbandoned(ctx context.Context, current *Plan, t Target) (best *Plan, err error) {
	s, epochs, err := s.resolve(ctx)
	if err != nil {
		return nil, err
	}
	read := map[walstream.Epoch]*Folder{}
	if current != nil {
		for _, f := range current.chain {
			read[f.Manifest.Epoch] = f
		}
	}
	for i := len(epochs) - 1; i > 0; i-- {
		f, previous := read[epochs[i]], epochs[i-1]
		if f == nil {
			f = &Folder{Folder: layout.EpochFolder(s.database, epochs[i], s.store.Directory())}
			if err := s.manifest(ctx, f, epochs[i]); absent(err) {
				continue
			} else if err != nil {
				return nil, err
			}
		}
		m := f.Manifest
		if !m.Created.After(t.Time) {
			break
		}
		if p := read[previous]; !layout.SameSeries(previous, m.Epoch) ||
			p != nil && !abandons(m, previous, Chain{p}.newest(math.MaxUint64)) {
			continue
		}
		t.Epoch = previous
		plan, err := s.Plan(ctx, t)
		if absent(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		// If the reset cluster started without a parent, only the abandoned history leads to the states before the image.
		cutOff := current == nil && m.Parent == 0 && abandons(m, previous, plan.chain.newest(math.MaxUint64))
		if !cutOff && !abandons(m, plan.Steps[len(plan.Steps)-1].Folder.Manifest.Epoch, plan.TXID) {
			continue
		}
		at, err := s.endTime(ctx, plan)
		than, thanErr := s.endTime(ctx, current)
		if err = errors.Join(err, thanErr); err != nil {
			return nil, err
		}
		// The snapshot with which an idle database continues has the image's state, but the time of the reset.
		if at.After(than) || than.After(t.Time) {
			plan.Abandoned, plan.Newest = true, false
			best, current = plan, plan
		}
	}
	return best, nil
}

// abandons reports whether the history of m's epoch omits a transaction in the folder of an earlier epoch.
func abandons(m layout.Epoch, folder walstream.Epoch, txid walstream.TXID) bool {
	// After an ordinary election, the transactions between Branch and Start are late uploads of the same timeline.
	// A reset cluster repeats epochs and TXIDs until it sees the archive, so its Start does not prove that.
	bypassed := m.Parent != 0 && folder > m.Parent || layout.MayBeReset(folder, m.Epoch)
	return bypassed && txid > m.Branch ||
		m.Left(walstream.Position{Epoch: folder, TXID: txid, Checksum: m.Start.Checksum})
}

// absent reports whether err says that a history has no usable restore point, as opposed to a failed request.
func absent(err error) bool {
	return slices.ContainsFunc([]error{ErrTooEarly, ErrTooLate, ErrBetween, ErrMissing, ErrDamaged, ErrNoDatabase, store.ErrSealed},
		func(target error) bool { return errors.Is(err, target) })
}

// endTime returns the commit time at which a plan ends, or zero if p is nil.
func (s *Source) endTime(ctx context.Context, p *Plan) (time.Time, error) {
	if p == nil {
		return time.Time{}, nil
	}
	return s.timeOf(ctx, p.Steps[len(p.Steps)-1])
}
