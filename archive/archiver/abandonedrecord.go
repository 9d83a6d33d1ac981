// This file stores the hold on abandoned commits in the archive, so that it outlasts the hosts and the Raft state.

package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// abandonments is what the archive records about a database's abandoned epochs.
type abandonments struct {
	loaded  bool
	records []layout.Abandonment
}

// held returns the epochs that are recorded as abandoned, and not as accepted.
func (all abandonments) held() (epochs []walstream.Epoch) {
	for _, r := range all.records {
		if !slices.Contains(all.records, layout.Abandonment{Epoch: r.Epoch, Accepted: true}) {
			epochs = append(epochs, r.Epoch)
		}
	}
	return epochs
}

// missing returns the records to add, so that the archive holds the unaccepted epochs and no others. An epoch that the
// archive already shows as accepted stays so.
func (all abandonments) missing(unaccepted []walstream.Epoch) (add []layout.Abandonment) {
	for _, epoch := range unaccepted {
		if r := (layout.Abandonment{Epoch: epoch}); !slices.Contains(all.records, r) {
			add = append(add, r)
		}
	}
	for _, epoch := range all.held() {
		if !slices.Contains(unaccepted, epoch) {
			add = append(add, layout.Abandonment{Epoch: epoch, Accepted: true})
		}
	}
	return add
}

// loadAbandoned adopts the holds in a database's index, together with those that an earlier primary has reported.
func (a *Archiver) loadAbandoned(ctx context.Context, s store.Store, d *Database, index restore.Index) error {
	stored := abandonments{loaded: true, records: index.Abandonments}
	var held []walstream.Epoch
	for _, epoch := range stored.held() {
		protectsObjects := len(index.Epochs) > 0 && index.Epochs[0] <= epoch && index.Marks.Newest().Spans(epoch)
		if !protectsObjects {
			continue
		}
		if regained, err := a.logReachesEnd(ctx, s, d, epoch); err != nil {
			return fmt.Errorf("check the abandoned epoch %d of %s: %w", epoch, d.name, err)
		} else if !regained {
			held = append(held, epoch)
		}
	}
	d.reviewing.Lock()
	defer d.reviewing.Unlock()
	d.abandonments = stored
	a.reviewAbandonedLocked(d, held)
	return nil
}

// logReachesEnd reports whether this node's log has the last archived commit of an epoch, as it does when a missing volume
// has returned.
func (a *Archiver) logReachesEnd(ctx context.Context, s store.Store, d *Database, epoch walstream.Epoch) (bool, error) {
	f := epochFolder{Epoch: layout.Epoch{Epoch: epoch}}
	if err := f.list(ctx, s, d.name); err != nil || f.empty() {
		return false, err
	}
	last := slices.MaxFunc(slices.Concat(f.levels[:]...), func(x, y layout.Listed) int { return cmp.Compare(x.Max, y.Max) })
	end, err := a.newestConfirmed(ctx, s, d, layout.EpochFolder(d.name, epoch, s.Directory()), []layout.Segment{last.Segment})
	if damaged(err) {
		return false, nil
	}
	return !end.pos.IsZero(), err
}

// refreshAbandoned must precede each decision to delete objects. It reviews the abandoned epochs, and loads the archive's
// holds if no upload has done so in this term.
func (a *Archiver) refreshAbandoned(ctx context.Context, s store.Store, d *Database) error {
	d.reviewing.Lock()
	loaded := d.abandonments.loaded
	d.reviewing.Unlock()
	if loaded || a.cfg.Unaccepted == nil {
		a.reviewAbandoned(d)
		return nil
	}
	index, err := restore.NewSource(s, d.name).Index(ctx)
	if err != nil {
		return err
	}
	return a.loadAbandoned(ctx, s, d, index)
}

// recordAbandoned makes the archive show the result of the last review. It sends no request if the archive already does.
func (a *Archiver) recordAbandoned(ctx context.Context, d *Database) error {
	d.reviewing.Lock()
	missing := d.abandonments.missing(a.abandonedEpochs(d))
	d.reviewing.Unlock()
	if len(missing) == 0 || a.cfg.Unaccepted == nil {
		return nil
	}
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return fmt.Errorf("record the abandoned epochs of %s: %w", d.name, err)
	}
	for _, r := range missing {
		key := r.Key(d.name)
		if err := s.Put(ctx, key, store.Bytes([]byte(key+"\n")), nil); err != nil && !errors.Is(err, store.ErrExists) {
			return fmt.Errorf("record the abandoned epochs of %s: %w", d.name, err)
		}
		d.reviewing.Lock()
		d.abandonments.records = append(d.abandonments.records, r)
		d.reviewing.Unlock()
	}
	return nil
}
