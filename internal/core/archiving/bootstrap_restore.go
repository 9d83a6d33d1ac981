package archiving

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/walstream"
)

// bootstrapRestore restores all databases of an archive during bootstrap.
type bootstrapRestore struct {
	bootstrap *Bootstrap
	ownership *Ownership
	// sources lists the archive destinations to restore from. Each database is restored from the destination
	// that has the newest version of that database.
	sources []restore.Destination
	epoch   walstream.Epoch  // highest epoch found in the archive
	planned []plannedRestore // sorted by name

	archived     []string                      // all names in the archive
	unregistered []string                      // databases that were unregistered or are skipped
	skipped      []string                      // those of them that this or an earlier recovery has skipped
	deleted      map[string]walstream.Position // as in the cluster state
	tasks        taskRecord                    // zero if the archive has none
}

// plannedRestore describes the restore of one database.
type plannedRestore struct {
	d      *database.Database
	point  *restore.Point // the archive's newest state
	action fileAction
}

// files maps the name of each restored database to its file name on this node. The new cluster records these
// file names, so that every node uses the same ones.
func (r *bootstrapRestore) files() map[string]string {
	files := map[string]string{}
	for _, b := range r.planned {
		files[b.d.Name] = r.bootstrap.catalog.FileName(b.d.Name)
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
	r.archived = names
	for _, name := range r.bootstrap.Config.SkipDatabases {
		if !slices.Contains(names, name) {
			r.bootstrap.Logger.Warn("--skip-database names a database that is not in the archive", "database", name)
		}
	}
	if err := r.planDatabases(ctx, names); err != nil {
		return err
	}
	if err := r.readTasks(ctx); err != nil {
		return err
	}
	r.epoch = max(r.epoch, walstream.Epoch(r.tasks.Epoch))
	return nil
}

// planDatabases plans each database separately, merges the results in order, and returns the errors of all.
func (r *bootstrapRestore) planDatabases(ctx context.Context, names []string) error {
	parts, errs := make([]bootstrapRestore, len(names)), make([]error, len(names))
	err := recoverEach(ctx, r.bootstrap.Logger, "finding restore points", make([]int64, len(names)), func(i int) error {
		parts[i] = bootstrapRestore{bootstrap: r.bootstrap, sources: r.sources, deleted: map[string]walstream.Position{}}
		if err := parts[i].planDatabase(ctx, names[i]); err != nil {
			errs[i] = fmt.Errorf("restore database %s: %w", names[i], err)
		}
		return nil
	})
	for _, p := range parts {
		r.epoch, r.planned = max(r.epoch, p.epoch), append(r.planned, p.planned...)
		r.unregistered = append(r.unregistered, p.unregistered...)
		r.skipped = append(r.skipped, p.skipped...)
		maps.Copy(r.deleted, p.deleted)
	}
	return errors.Join(append(errs, err)...)
}

// fileName returns the file name that the database had on the node that archived it, or "" if no destination records
// it. It fails if the destination that may record it does not respond, because the default name would be permanent.
func (r *bootstrapRestore) fileName(ctx context.Context, name string, epoch walstream.Epoch) (string, error) {
	var errs []error
	read := false
	for _, p := range r.sources {
		var file string
		st, err := p.Open(ctx)
		if err == nil {
			file, err = restore.NewSource(st, name).FileName(ctx, epoch)
		}
		if read = read || err == nil; err == nil && file != "" {
			return file, nil
		} else if err != nil && !archiver.Unusable(err) {
			errs = append(errs, fmt.Errorf("read its file name from %s: %w", p.URL, err))
		}
	}
	if read {
		return "", nil
	}
	return "", errors.Join(errs...)
}

// hasOnlyManifest reports whether the archive has only metadata for a database, because its first upload never
// finished. The result is false if a destination cannot be read.
func (r *bootstrapRestore) hasOnlyManifest(ctx context.Context, name string) bool {
	for _, p := range r.sources {
		if st, err := p.Open(ctx); err != nil || !lacksContent(ctx, st, name) {
			return false
		}
	}
	return true
}

// findPoint returns the point to which a database is restored. It returns nil if the database is left out: if it was
// unregistered or deleted, if the operator skips it, or if the archive has nothing of it except perhaps a manifest.
func (r *bootstrapRestore) findPoint(ctx context.Context, name string, in archivedName) (*restore.Point, error) {
	log := r.bootstrap.Logger.With("database", name)
	if slices.Contains(r.bootstrap.Config.SkipDatabases, name) {
		log.Warn("not restoring a database because of --skip-database; it counts as unregistered and stays in the archive")
		r.unregistered = append(r.unregistered, name)
		r.skipped = append(r.skipped, name)
		return nil, nil
	}
	places := voterlog.Restorer{Dir: r.bootstrap.Config.DataDir,
		Warn: func(why error) { log.Warn("problem while restoring a database", "reason", why) }}.Wrap(r.sources, name)
	p, err := r.bootstrap.archives.FindIn(ctx, places, name, restore.Target{After: in.deleted}, restore.Patience)
	var newest walstream.Position
	if err == nil {
		newest = p.Position
	}
	// The new cluster must start above the restore point too. It may include commits that are newer than any
	// archived epoch, taken from the separate log of the archive voter.
	r.epoch = max(r.epoch, newest.Epoch)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case in.unregistered(newest) && err != nil && !archiver.Unusable(err): // the outage may hide a later registration
		return nil, skipAdvice(name, err)
	case in.unregistered(newest):
		log.Warn("not restoring a database that was unregistered; lsnode restore can still read it from the archive")
		r.unregistered = append(r.unregistered, name)
		if in.skippedEarlier() {
			r.skipped = append(r.skipped, name)
		}
	case err == nil:
		return p, nil
	case in.endsWithDeletion():
		log.Info("not restoring a database that was deleted")
	case !in.deleted.IsZero() && onlyAbsent(err):
		log.Warn("the name of a deleted database was used again, but the new database is not in the archive")
	// A primary may have stopped after it wrote the database's manifest but before it uploaded any content.
	case errors.Is(err, restore.ErrMissing) && r.hasOnlyManifest(ctx, name):
		log.Warn("the archive has a manifest but no content for a database", "epoch", in.epoch)
	// This database was never archived in full. At most a few recent commits exist, in the separate log of the
	// archive voter, a two-host cluster's tiebreaker. They are not enough for a restore.
	case onlyAbsent(err):
		log.Warn("the archive voter holds the last commits of a database that is not in the archive")
	default:
		return nil, skipAdvice(name, err)
	}
	return nil, nil
}

// onlyAbsent reports whether every destination's error says that it does not hold the database.
func onlyAbsent(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok && !slices.Contains(joined.Unwrap(), restore.ErrNoDatabase) {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !errors.Is(err, restore.ErrNoDatabase) })
	}
	return errors.Is(err, restore.ErrNoDatabase)
}

// skipAdvice adds to the failure of a database's restore how to recover the other databases.
func skipAdvice(name string, err error) error {
	return fmt.Errorf("%w; to recover the cluster without this database, pass --skip-database %s", err, name)
}

// planDatabase finds the restore point of one database, checks that its path is available, and adds it to
// r.planned, unless [bootstrapRestore.findPoint] leaves it out.
func (r *bootstrapRestore) planDatabase(ctx context.Context, name string) error {
	in, err := r.lookUp(ctx, name)
	if err != nil {
		return err
	}
	r.epoch = max(r.epoch, in.epoch, in.mark.At.Epoch, in.deleted.Epoch)
	if !in.deleted.IsZero() {
		r.deleted[name] = in.deleted
	}
	p, err := r.findPoint(ctx, name, in)
	if p == nil {
		return err
	}
	fileName, err := r.fileName(ctx, name, in.epoch)
	if err != nil {
		return err
	}
	if _, err := r.bootstrap.catalog.Registry.AssignPath(name, fileName); err != nil {
		return err
	}
	d, err := r.bootstrap.catalog.Get(name)
	if err != nil {
		return err
	}
	action, err := r.planFile(ctx, d, p)
	if err != nil {
		return err
	}
	if action == keepDownload {
		r.bootstrap.Logger.Info("database was already restored", "database", name, "path", d.Path, "position", p.Position)
	}
	r.planned = append(r.planned, plannedRestore{d: d, point: p, action: action})
	return nil
}

// restore restores every planned database that has not been restored yet.
func (r *bootstrapRestore) restore(ctx context.Context) error {
	pending := slices.DeleteFunc(slices.Clone(r.planned), func(b plannedRestore) bool { return b.action == keepDownload })
	sizes := make([]int64, len(pending))
	for i, b := range pending {
		sizes[i] = b.point.Plan.Bytes()
	}
	return recoverEach(ctx, r.bootstrap.Logger, "restoring databases", sizes, func(i int) error {
		b := pending[i]
		if err := r.restoreDatabase(ctx, b); err != nil {
			if archiver.Unusable(err) {
				err = skipAdvice(b.d.Name, err)
			}
			return fmt.Errorf("restore database %s: %w", b.d.Name, err)
		}
		return nil
	})
}

// restoreDatabase clears the database's path and restores it from the archive.
func (r *bootstrapRestore) restoreDatabase(ctx context.Context, b plannedRestore) (err error) {
	if b.action == keepFile {
		if b.action, err = r.confirmFile(ctx, b); err != nil {
			return err
		}
	}
	if err := b.prepareFile(ctx); err != nil || b.action == keepFile {
		return err
	}
	b.d.Logger.Info("restoring a database from the archive", "database", b.d.Name, "path", b.d.Path,
		"position", b.point.Position, "point_time", b.point.Time, "bytes", b.point.Plan.Bytes())
	return r.bootstrap.archives.ReadPoint(ctx, b.point, func(p *restore.Point) error {
		return r.markIfUnreadable(p, b.d.RestoreFromArchive(ctx, 0, p))
	})
}

// checkUnchanged returns an error if a segment was added after a restore point was chosen. A cluster behind a firewall
// may have been idle until the download, which can take hours. One of several destinations may fail to respond.
func (r *bootstrapRestore) checkUnchanged(ctx context.Context) error {
	return recoverEach(ctx, r.bootstrap.Logger, "checking for new commits", make([]int64, len(r.planned)), func(i int) error {
		p, listing := r.planned[i].point, ctx
		if len(r.sources) > 1 {
			var cancel context.CancelFunc
			listing, cancel = context.WithTimeout(ctx, restore.ShortPatience)
			defer cancel()
		}
		folder := layout.EpochFolder(p.Plan.Database, p.Plan.Manifest().Epoch, p.Store.Directory())
		added, err := folder.List(listing, p.Store, layout.LevelRaw, p.Plan.TXID)
		if len(added) > 0 {
			return fmt.Errorf("archive %s received commits of %s during the recovery, so its cluster is still running; "+
				stillRunningRemedy, p.Store.URL(), p.Plan.Database)
		} else if len(r.sources) > 1 {
			return nil
		}
		return err
	})
}
