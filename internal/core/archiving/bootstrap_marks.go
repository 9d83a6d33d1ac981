package archiving

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// archivedName is what the readable destinations together record about a database name.
type archivedName struct {
	epoch   walstream.Epoch    // highest epoch with a folder
	deleted walstream.Position // where the last deleted incarnation ended, or zero
	mark    layout.Mark        // the newest mark
}

// add merges the listing of one destination. Of two marks at the same position, the registration counts, because
// restoring a database needlessly is the smaller harm.
func (n *archivedName) add(epochs []walstream.Epoch, marks layout.Marks) {
	n.epoch = max(n.epoch, slices.Max(append(epochs, 0)))
	if after := marks.Newest().After; after.Compare(n.deleted) > 0 {
		n.deleted = after
	}
	last := marks.Last()
	if order := last.At.Compare(n.mark.At); order > 0 || order == 0 && last.Kind == layout.Registered {
		n.mark = last
	}
}

// unregistered reports whether the database was unregistered last. newest is its newest restore point, or zero if
// it cannot be restored. Anything archived after the mark shows that the database was registered again.
func (n archivedName) unregistered(newest walstream.Position) bool {
	return n.mark.Kind == layout.Unregistered && n.mark.At.Compare(n.deleted) > 0 && n.epoch <= n.mark.At.Epoch &&
		newest.Compare(n.mark.At) <= 0
}

// skippedEarlier reports whether an unregistered database became so through an earlier recovery's --skip-database. The mark
// then has no transaction ID, because its primary never had the database.
func (n archivedName) skippedEarlier() bool { return n.mark.At.TXID == 0 }

// endsWithDeletion reports whether the database was deleted last, and no later epoch has a folder under its name.
func (n archivedName) endsWithDeletion() bool {
	return n.mark.Kind == layout.Deleted && n.epoch <= n.deleted.Epoch
}

// lookUp reads a name's epochs and marks from all destinations. It fails only if no destination is readable.
func (r *bootstrapRestore) lookUp(ctx context.Context, name string) (n archivedName, err error) {
	var errs []error
	for _, p := range r.sources {
		st, err := p.Open(ctx)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		epochs, marks, err := restore.NewSource(st, name).Marks(ctx)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		n.add(epochs, marks)
	}
	if len(errs) == len(r.sources) {
		return n, errors.Join(errs...)
	}
	for _, err := range errs {
		r.bootstrap.archives.logUnusableDestination(name, err)
	}
	return n, nil
}
