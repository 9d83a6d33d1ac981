package voter

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Fetch advances a database to the target position. It downloads the recent commits that a previous primary
// saved in the archive voter, an area of the object store that is separate from the archive.
//
// The caller sets *repair if the replica must be rebuilt. Fetch then rebuilds it from the archive plus those
// commits, and clears *repair. Fetch also rebuilds the replica if the commits do not continue from this node's
// position.
func (v *Archive) Fetch(ctx context.Context, d *database.Database, epoch walstream.Epoch, timeline state.Timeline,
	target promote.Target, repair *bool) error {
	source := &voterlog.Source{
		Database: d.Name, Tail: v.Cluster.Held()[d.Name], Key: v.Cluster.State().ArchiveVoter().Key,
		Get: func(ctx context.Context, key string) (io.ReadCloser, store.Object, error) {
			st, err := v.rawStore(ctx)
			if err != nil {
				return nil, store.Object{}, err
			}
			return st.Get(ctx, key, 0, -1)
		},
		Archived: func(ctx context.Context) (*voterlog.TempDatabase, error) { return v.restoreToTemp(ctx, d) },
		Dir:      d.Dir,
	}
	dial, err := source.Dialer(ctx)
	if err != nil {
		return err
	}
	if !*repair {
		err := d.PullFrom(ctx, epoch, timeline, dial, pull.Since{Database: d.Name, After: v.TXLog.Last(d.Name),
			Until: target.Position})
		if !errors.Is(err, txlog.ErrTruncated) && !errors.Is(err, txlog.ErrNotOnTimeline) {
			return err
		}
	}
	v.Logger.Info("fetching a database from the archive and the archive voter", "database", d.Name,
		"position", target.Position)
	if err := d.RestoreReplica(ctx, epoch, dial, timeline); err != nil {
		return err
	}
	*repair = false
	return d.PullFrom(ctx, epoch, timeline, dial, pull.Since{Database: d.Name, After: v.TXLog.Last(d.Name),
		Until: target.Position})
}

// restoreToTemp restores the newest archived state of a database into an unnamed temporary file. If the archive
// is written to several destinations, it reads only the first.
func (v *Archive) restoreToTemp(ctx context.Context, d *database.Database) (_ *voterlog.TempDatabase, err error) {
	point, err := v.archives.Load().FindIn(ctx, v.archives.Load().RestoreSources()[:1], d.Name, restore.Target{}, restore.Patience)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(v.Config.DataDir, "archive")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := durable.Nameless(dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	h, sums, err := point.Write(ctx, f, sqlitefile.MarkWAL, d.ReportRestore)
	if err != nil {
		return nil, err
	}
	table := pagesum.New(h.PageSize)
	sums.Into(table)
	return &voterlog.TempDatabase{File: f, Header: *h, Table: table}, nil
}
