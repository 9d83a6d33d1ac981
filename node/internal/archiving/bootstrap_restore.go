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

// bootstrapRestore restores all databases of an archive during bootstrap.
type bootstrapRestore struct {
	bootstrap *Bootstrap
	// sources lists the archive destinations to restore from. Each database is restored from the destination
	// that has the newest version of that database.
	sources []restore.Place
	epoch   walstream.Epoch  // highest epoch found in the archive
	planned []plannedRestore // sorted by name
}

// plannedRestore describes the restore of one database.
type plannedRestore struct {
	d        *database.Database
	point    *restore.Point // nil if an earlier attempt already restored the database
	occupant database.Occupant
}

// files maps the name of each restored database to its file name on this node. The new cluster records these
// file names, so that every node uses the same ones.
func (r *bootstrapRestore) files() map[string]string {
	files := map[string]string{}
	for _, b := range r.planned {
		files[b.d.Name] = r.bootstrap.Databases.FileName(b.d.Name)
	}
	return files
}

func (r *bootstrapRestore) names() (names []string) {
	for _, b := range r.planned {
		names = append(names, b.d.Name)
	}
	return names
}

// plan determines which databases to restore and checks that each can be restored, before any database file
// is changed.
func (r *bootstrapRestore) plan(ctx context.Context) error {
	names, err := restore.DatabasesIn(ctx, r.sources)
	if err != nil {
		return err
	}
	// A two-host cluster can use the archive's object store as a third voter. This archive voter may hold
	// commits of a new database that is not archived yet, so take database names from the voter too.
	held, err := voterlog.Databases(ctx, r.sources)
	if err != nil {
		return err
	}
	names = slices.Compact(slices.Sorted(slices.Values(append(names, held...))))
	var errs []error
	for _, name := range names {
		if err := r.planDatabase(ctx, name); err != nil {
			errs = append(errs, fmt.Errorf("restore database %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// newestEpoch returns the highest epoch under which any readable destination has archived the database. It
// fails only if no destination is readable.
func (r *bootstrapRestore) newestEpoch(ctx context.Context, name string) (newest walstream.Epoch, err error) {
	var errs []error
	for _, p := range r.sources {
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
	if len(errs) == len(r.sources) {
		return 0, errors.Join(errs...)
	}
	return newest, nil
}

// fileName returns the file name that the database had on the node that archived it, or "" if no
// destination records it.
func (r *bootstrapRestore) fileName(ctx context.Context, name string, epoch walstream.Epoch) string {
	for _, p := range r.sources {
		if st, err := p.Open(ctx); err == nil {
			if file, err := restore.NewSource(st, name).FileName(ctx, epoch); err == nil && file != "" {
				return file
			}
		}
	}
	return ""
}

// hasOnlyManifest reports whether the archive has only metadata for a database, because its first upload never
// finished. The result is false if a destination cannot be read.
func (r *bootstrapRestore) hasOnlyManifest(ctx context.Context, name string, epoch walstream.Epoch) bool {
	for _, p := range r.sources {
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

// planDatabase finds the restore point of one database, checks that its path is available, and adds it to
// r.planned. If the archive has nothing of the database except perhaps a manifest, planDatabase logs a warning
// and skips it.
func (r *bootstrapRestore) planDatabase(ctx context.Context, name string) error {
	newest, err := r.newestEpoch(ctx, name)
	if err != nil {
		return err
	}
	r.epoch = max(r.epoch, newest)
	fileName := r.fileName(ctx, name, newest)
	// Cancellation may have cut short the lookup of the database's file name in the archive. Stop here, or the
	// database would permanently get the default file name instead of the archived one.
	if err := ctx.Err(); err != nil {
		return err
	}
	if _, err := r.bootstrap.Databases.Registry.AssignPath(name, fileName); err != nil {
		return err
	}
	d, err := r.bootstrap.Databases.Get(name)
	if err != nil {
		return err
	}
	if at := r.bootstrap.Shared.TXLog.Last(name); !at.IsZero() {
		r.bootstrap.Shared.Logger.Info("database was already restored", "database", name, "path", d.Path, "position", at)
		r.planned = append(r.planned, plannedRestore{d: d})
		return nil
	}
	places := voterlog.Restorer{Dir: r.bootstrap.Config.DataDir,
		Warn: func(why error) {
			r.bootstrap.Shared.Logger.Warn("problem while restoring a database",
				"reason", why)
		}}.Places(r.sources, name)
	p, err := r.bootstrap.archives.FindIn(ctx, places, name, restore.Target{}, restore.Patience)
	// A primary may have stopped after it wrote the database's manifest but before it uploaded any content.
	// There is nothing to restore then, so skip the database instead of failing the bootstrap.
	if errors.Is(err, restore.ErrMissing) && r.hasOnlyManifest(ctx, name, newest) {
		r.bootstrap.Shared.Logger.Warn("the archive has a manifest but no content for a database", "database", name,
			"epoch", newest)
		return nil
	}
	// This database was never archived in full. Only a few recent commits exist, in the separate log of the
	// archive voter, a two-host cluster's tiebreaker. They are not enough for a restore, so skip the database.
	if errors.Is(err, restore.ErrNoDatabase) {
		r.bootstrap.Shared.Logger.Warn("the archive voter holds the last commits of a database that is not in the archive",
			"database", name)
		return nil
	}
	if err != nil {
		return err
	}
	// r.epoch tracks the highest epoch found, so that the new cluster can start above it. Count the restore
	// point too. It may include commits that are newer than any archived epoch, taken from the separate log of
	// the archive voter.
	r.epoch = max(r.epoch, p.Position.Epoch)
	file, err := d.PathOccupant(ctx)
	if err != nil {
		return err
	}
	if file == database.Foreign && !r.bootstrap.Config.Replace {
		return fmt.Errorf("%s: the file already exists, and the archive has the database up to commit %d at %s; "+
			"move the file away or pass --replace, "+
			"which renames it; to start from that file instead, use another database name (--db NAME=PATH) or another archive",
			d.Path, uint64(p.Position.TXID), p.Time.Local().Format("2006-01-02 15:04:05.000"))
	}
	r.planned = append(r.planned, plannedRestore{d: d, point: p, occupant: file})
	return nil
}

// restore restores every planned database that has not been restored yet.
func (r *bootstrapRestore) restore(ctx context.Context) error {
	for _, b := range r.planned {
		if b.point == nil {
			continue
		}
		if err := r.restoreDatabase(ctx, b); err != nil {
			return fmt.Errorf("restore database %s: %w", b.d.Name, err)
		}
	}
	return nil
}

// restoreDatabase clears the database's path and restores it from the archive.
func (r *bootstrapRestore) restoreDatabase(ctx context.Context, b plannedRestore) error {
	switch b.occupant {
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
		"position", b.point.Position, "time", b.point.Time, "bytes", b.point.Plan.Bytes())
	return r.bootstrap.archives.ReadPoint(ctx, b.point, func(p *restore.Point) error { return b.d.RestoreFromArchive(ctx, 0, p) })
}
