package archiving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/errgroup"
)

// fileAction is what a bootstrap does about the file at a database's path.
type fileAction int

const (
	download       fileAction = iota // the path is free
	keepDownload                     // an earlier attempt has restored the newest state
	keepFile                         // the operator has restored the newest state
	removeDownload                   // an earlier attempt has restored an older state, or was interrupted
	renameFile                       // the file is an older archived state, or --replace is set
)

// planFile compares the file at a database's path with the archive's newest state. It changes nothing, and fails if
// the file may have data that the archive lacks.
func (r *bootstrapRestore) planFile(ctx context.Context, d *database.Database, p *restore.Point) (fileAction, error) {
	earlier := d.TXLog.Last(d.Name)
	checksum := sync.OnceValues(func() (walstream.Checksum, error) { return d.FileChecksum(ctx) })
	// The operator may have replaced the file since an earlier attempt, or released it and written to it.
	unchanged := func() bool { sum, err := checksum(); return err == nil && sum == earlier.Checksum }
	if earlier == p.Position && !d.Missing() && unchanged() {
		return keepDownload, nil
	}
	switch occupant, err := d.PathOccupant(ctx); {
	case err != nil:
		return 0, err
	case occupant == database.Ours && (earlier.IsZero() || earlier.Compare(p.Position) < 0 && unchanged()):
		return removeDownload, nil
	case occupant != database.Ours && occupant != database.Foreign:
		return download, nil
	}
	sum, err := checksum()
	switch {
	case err == nil && sum == p.Position.Checksum:
		return keepFile, nil
	case r.bootstrap.Config.Replace:
		return renameFile, nil
	case err == nil:
		if found, err := wasArchived(ctx, p, d.Path, sum); err != nil {
			return 0, fmt.Errorf("compare %s with the archive: %w", d.Path, err)
		} else if found {
			d.Logger.Warn("the existing file is an earlier state of the archived database; continuing from the newest state; "+
				"to return to the earlier one, use lsnode rollback", "database", d.Name, "path", d.Path, "position", p.Position)
			return renameFile, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("%s: the file already exists and differs from the archive, which has the database up to "+
		"commit %d at %s. If installing the application created this file, stop the application and pass --replace, "+
		"which renames the file and restores the archive. If lsnode has run with this file before, do not pass --replace, because "+
		"the file may have newer commits. The likely cause is then that the data directory %s was lost because it is not on the "+
		"database's volume; to keep the file's rows, put --data-dir on that volume and start with another archive, such as an "+
		"empty prefix (see docs/one-container.md), or another database name (--db NAME=PATH)",
		d.Path, uint64(p.Position.TXID), p.Time.Local().Format("2006-01-02 15:04:05.000"), r.bootstrap.Config.DataDir), err)
}

// maxCompared limits the restore points that wasArchived inspects, at one request each. A busy database has hundreds
// of thousands, and an unrelated file would be compared with all of them at every start.
const maxCompared = 5000

// wasArchived reports whether the history that leads to p has a state with the checksum of the file at path. It
// inspects the state at the file's modification time, and the newest maxCompared restore points.
func wasArchived(ctx context.Context, p *restore.Point, path string, sum walstream.Checksum) (bool, error) {
	name, errFound := p.Plan.Database, errors.New("found")
	source := restore.NewSource(p.Store, name)
	var restoredAt walstream.TXID
	if file, err := os.Stat(path); err == nil {
		if plan, err := source.Plan(ctx, restore.Target{Time: file.ModTime(), Before: true}); err == nil { // only a hint
			restoredAt = plan.TXID
		}
	}
	group, searching := errgroup.WithContext(ctx)
	group.SetLimit(listConcurrency)
	compared := map[walstream.TXID]bool{}
	for epoch, end := p.Plan.Manifest().Epoch, p.Plan.TXID; epoch != 0 && searching.Err() == nil; {
		f, err := source.Folder(searching, epoch)
		if err != nil {
			if !archiver.Unusable(err) { // otherwise the history has expired from here on
				group.Go(func() error { return err })
			}
			break
		}
		slices.SortFunc(f.Objects, func(x, y restore.Object) int { return int(y.Max - x.Max) })
		for _, o := range f.Objects {
			if o.Max > end || compared[o.Max] || len(compared) >= maxCompared && o.Max != restoredAt ||
				!p.Plan.Incarnation().Contains(epoch, o.Max) || searching.Err() != nil {
				continue
			}
			compared[o.Max] = true
			group.Go(func() error {
				object, err := p.Store.Stat(searching, f.Key(o.Segment))
				if c, _ := layout.ParseContents(object.Meta); c.Post == sum { // damaged metadata matches no file
					return errFound
				} else if archiver.Unusable(err) {
					return nil
				}
				return err
			})
		}
		epoch, end = f.Manifest.Parent, min(end, f.Manifest.Branch)
	}
	if err := group.Wait(); !errors.Is(err, errFound) {
		return false, errors.Join(err, ctx.Err())
	}
	return true, nil
}

// prepareFile carries out b.action, up to the download. It also forgets the position of an earlier attempt.
func (b plannedRestore) prepareFile(ctx context.Context) error {
	d := b.d
	if b.action == renameFile {
		if err := d.Unadopted.ReplaceForeign(ctx); err != nil {
			return err
		}
	}
	if !d.TXLog.Last(d.Name).IsZero() {
		if err := errors.Join(d.TXLog.Forget(d.Name), d.TXLog.Sync(ctx)); err != nil {
			return err
		}
	}
	switch b.action {
	case removeDownload:
		// The file was examined before the other databases were restored, which can take hours.
		file := d.Pin()
		if occupant, err := d.PathOccupant(ctx); err != nil {
			return err
		} else if occupant != database.Ours {
			return changedDuringRecovery(d.Path)
		}
		return file.Remove()
	case keepFile:
		known, err := d.Unadopted.Recognise(ctx, func(_ context.Context, sum walstream.Checksum) (at walstream.Position, _ error) {
			if sum == b.point.Position.Checksum {
				at = b.point.Position
			}
			return at, nil
		})
		if err == nil && !known {
			err = changedDuringRecovery(d.Path)
		}
		return errors.Join(err, d.Unadopted.Thaw())
	}
	return nil
}

// changedDuringRecovery refuses a file that an application has written to since planFile read it.
func changedDuringRecovery(path string) error {
	return fmt.Errorf("%s has changed during the recovery; stop the application, and start again with --replace or "+
		"after moving the file away; those changes then stay only in the old file", path)
}
