package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
)

// restoration is the restoration of all databases of an archive.
type restoration struct {
	all    *Bootstrap
	places []restore.Place // of which the one with the newest state is taken, for each database
	epoch  walstream.Epoch // the highest of which there is a folder
	found  []restored      // by name
}

// restored is one database of it.
type restored struct {
	d    *database.Database
	past *restore.Point // nil: it was restored before
	file database.Occupant
}

// files returns how their files are called here, and so on every node.
func (r *restoration) files() map[string]string {
	files := map[string]string{}
	for _, b := range r.found {
		files[b.d.Name] = r.all.Databases.FileName(b.d.Name)
	}
	return files
}

func (r *restoration) names() (names []string) {
	for _, b := range r.found {
		names = append(names, b.d.Name)
	}
	return names
}

// survey finds out what is to be restored, and whether it can be, before anything
// is changed.
func (r *restoration) survey(ctx context.Context) error {
	names, err := restore.DatabasesIn(ctx, r.places)
	if err != nil {
		return err
	}
	held, err := voterlog.Databases(ctx, r.places) // one that was new has no folder in the archive yet
	if err != nil {
		return err
	}
	names = slices.Compact(slices.Sorted(slices.Values(append(names, held...))))
	var errs []error
	for _, name := range names {
		if err := r.look(ctx, name); err != nil {
			errs = append(errs, fmt.Errorf("restore database %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// newestEpoch returns the highest epoch of which there is a folder of a database in the places that can
// be read.
func (r *restoration) newestEpoch(ctx context.Context, name string) (newest walstream.Epoch, err error) {
	var errs []error
	for _, p := range r.places {
		st, err := p.Open(ctx)
		if err == nil {
			var epochs []walstream.Epoch
			epochs, err = restore.NewSource(st, name).Epochs(ctx)
			newest = max(newest, slices.Max(append(epochs, 0)))
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(r.places) {
		return 0, errors.Join(errs...)
	}
	return newest, nil
}

// fileName returns how a database's file was called where it was archived; "": no place knows.
func (r *restoration) fileName(ctx context.Context, name string, epoch walstream.Epoch) string {
	for _, p := range r.places {
		if st, err := p.Open(ctx); err == nil {
			if file, err := restore.NewSource(st, name).FileName(ctx, epoch); err == nil && file != "" {
				return file
			}
		}
	}
	return ""
}

// onlyBegun tells whether no place has more of a database than the beginning of an epoch.
func (r *restoration) onlyBegun(ctx context.Context, name string, epoch walstream.Epoch) bool {
	for _, p := range r.places {
		st, err := p.Open(ctx)
		if err != nil {
			return false
		}
		source := restore.NewSource(st, name)
		if epochs, err := source.Epochs(ctx); err == nil && len(epochs) == 0 {
			continue
		}
		if f, err := source.Folder(ctx, epoch); err != nil || f.Manifest.Parent != 0 || len(f.Objects) > 0 {
			return false
		}
	}
	return true
}

// look surveys one database.
func (r *restoration) look(ctx context.Context, name string) error {
	newest, err := r.newestEpoch(ctx, name)
	if err != nil {
		return err
	}
	r.epoch = max(r.epoch, newest)
	if _, err := r.all.Databases.Registry.AssignPath(name, r.fileName(ctx, name, newest)); err != nil {
		return err
	}
	d, err := r.all.Databases.Get(name)
	if err != nil {
		return err
	}
	if at := r.all.Shared.TXLog.Last(name); !at.IsZero() {
		r.all.Shared.Logger.Info("database was restored before", "database", name, "path", d.Path, "position", at)
		r.found = append(r.found, restored{d: d})
		return nil
	}
	places := voterlog.Restoring{Dir: r.all.Config.DataDir,
		Warn: func(why error) { r.all.Shared.Logger.Warn("restore a database", "reason", why) }}.Places(r.places, name)
	p, err := r.all.archives.FindIn(ctx, places, name, restore.Target{}, restore.Patience)
	// its primary may have ended before it had archived anything
	if errors.Is(err, restore.ErrMissing) && r.onlyBegun(ctx, name, newest) {
		r.all.Shared.Logger.Warn("the archive has a database's beginning and no content of it", "database", name,
			"epoch", newest)
		return nil
	}
	if errors.Is(err, restore.ErrNoDatabase) { // the vote has the end of one that was taken out of the archive
		r.all.Shared.Logger.Warn("the archive's vote has the end of a database that the archive doesn't have",
			"database", name)
		return nil
	}
	if err != nil {
		return err
	}
	r.epoch = max(r.epoch, p.Position.Epoch) // of what the archive's vote holds there may be no folder yet
	file, err := d.PathOccupant(ctx)
	if err != nil {
		return err
	}
	if file == database.Foreign && !r.all.Config.Replace {
		return fmt.Errorf("a file is in the way: %s; the archive has the database up to commit %d, of %s: move that file away or give --replace, "+
			"which keeps it aside; to begin with that file instead, give it another name (--db NAME=PATH) or another archive",
			d.Path, uint64(p.Position.TXID), p.Time.Local().Format("2006-01-02 15:04:05.000"))
	}
	r.found = append(r.found, restored{d: d, past: p, file: file})
	return nil
}

// restore makes what was found to be missing.
func (r *restoration) restore(ctx context.Context) error {
	for _, b := range r.found {
		if b.past == nil {
			continue
		}
		if err := r.make(ctx, b); err != nil {
			return fmt.Errorf("restore database %s: %w", b.d.Name, err)
		}
	}
	return nil
}

// make restores one database.
func (r *restoration) make(ctx context.Context, b restored) error {
	switch b.file {
	case database.Ours:
		for _, suffix := range []string{"", "-wal", "-shm"} {
			if err := durable.Remove(b.d.Path + suffix); err != nil {
				return err
			}
		}
	case database.Foreign:
		if err := b.d.ReplaceForeign(ctx); err != nil {
			return err
		}
	}
	b.d.Logger.Info("restoring a database from the archive", "database", b.d.Name, "path", b.d.Path,
		"position", b.past.Position, "time", b.past.Time, "bytes", b.past.Plan.Bytes())
	return r.all.archives.Use(ctx, b.past, func(p *restore.Point) error { return b.d.RestoreFromArchive(ctx, 0, p) })
}
