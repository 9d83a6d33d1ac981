package archiving

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Backup is what one destination holds under a database's name. It lets "lsnode setup" predict a recovery without a node.
type Backup struct {
	Epoch walstream.Epoch // the highest one with a folder
	Marks layout.Marks
	Head  walstream.Position // the newest state; zero if there is none, or if the database was deleted
	Time  time.Time          // of the commit at Head; zero if unknown
	// Unreadable is set if the destination may have a state that Head does not show.
	Unreadable bool
	Placement  Placement // in Epoch
}

// ReadBackup returns the Backup of a name in st.
func ReadBackup(ctx context.Context, st store.Store, name string) (b Backup) {
	source := restore.NewSource(st, name)
	epochs, marks, err := source.Marks(ctx)
	if err != nil {
		return Backup{Unreadable: true}
	}
	b.Epoch, b.Marks = slices.Max(append(epochs, 0)), marks
	if b.Epoch != 0 {
		b.Placement = readPlacement(ctx, st, name, b.Epoch)
	}
	switch head, err := restore.NewTrail(source).Head(ctx); {
	case err == nil && head.Incarnation.Deleted.IsZero():
		b.Head, b.Time = head.Position, head.Time
	case err == nil, errors.Is(err, restore.ErrNoDatabase):
	default:
		b.Unreadable = !errors.Is(err, restore.ErrMissing) || !lacksContent(ctx, st, name)
	}
	return b
}

// Restored reports whether a recovery from the given destinations would restore their database, or fail in the attempt.
// It follows [bootstrapRestore.findPoint], which leaves out a database that was deleted, unregistered or never uploaded.
// The time is that of the newest commit, or zero if it is unknown.
func Restored(destinations []Backup) (last time.Time, restored bool) {
	var in archivedName
	for _, b := range destinations {
		in.add([]walstream.Epoch{b.Epoch}, b.Marks)
	}
	var newest walstream.Position
	unreadable := false
	for _, b := range destinations {
		if b.Head.Compare(in.deleted) > 0 && b.Head.Compare(newest) > 0 {
			newest, last = b.Head, b.Time
		}
		unreadable = unreadable || b.Unreadable
	}
	switch {
	case in.unregistered(newest):
		return last, false
	case !newest.IsZero():
		return last, true
	}
	return last, unreadable && !in.endsWithDeletion()
}

// lacksContent reports whether st has at most the metadata of a database, because its first upload never finished. The
// result is false if st cannot be read.
func lacksContent(ctx context.Context, st store.Store, name string) bool {
	l, err := restore.NewSource(st, name).List(ctx)
	if errors.Is(err, restore.ErrNoDatabase) {
		return true
	}
	return err == nil && l.Objects == 0 && !slices.ContainsFunc(l.Epochs, func(e restore.ListedEpoch) bool { return e.Parent != 0 })
}
