package voter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// errNotOpen postpones the upload of a database snapshot. A new primary returns it until it has opened the
// database and learned the last archived position. That position may show that no snapshot is needed.
var errNotOpen = errors.New("the database is not writable yet")

// snapshotTxn returns a full database as one transaction that writes every page. It copies the pages to a
// temporary file first, because the upload may be slow and an open snapshot would make the WAL grow.
func (v *Archive) snapshotTxn(ctx context.Context, r *role.Session,
	name string) (_ *walstream.Txn, done func() error, err error) {
	d := v.Roles.Databases.Known(name)
	if d == nil {
		return nil, nil, errNotOpen
	}
	if r.Archiver != nil {
		if s := r.Archiver.Status(name)[0]; s.TXID == 0 && s.Transactions == 0 {
			return nil, nil, errNotOpen
		}
	}
	snap, err := d.Snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	v.Shared.Logger.Info("sending a full snapshot to the archive voter because the log does not reach "+
		"back to the archived position",
		"database", name, "position", snap.Position, "pages", snap.PageCount)
	f, err := v.spool(ctx, snap)
	if err = errors.Join(err, snap.Close()); err == nil {
		err = v.awaitDurable(ctx, name, snap.Position)
	}
	if err != nil {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
		return nil, nil, err
	}
	h := walstream.Header{Database: name, Kind: walstream.KindPages, PageSize: snap.PageSize, PageCount: snap.PageCount,
		Time: snap.Time, Post: snap.Position}
	return &walstream.Txn{Header: h, Pages: pagesOf(f)}, f.Close, nil
}

// spool writes a snapshot into a temporary file.
func (v *Archive) spool(ctx context.Context, snap *pull.Snapshot) (*ltxfile.File, error) {
	dir := filepath.Join(v.Config.DataDir, "archive")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := ltxfile.Snapshot(ctx, dir, ltxfile.Header{PageSize: snap.PageSize, Commit: snap.PageCount, Min: 1,
		Max: snap.Position.TXID, Time: snap.Time}, snap.ReadPages)
	if err == nil && f.Pages != snap.Position.Checksum {
		err = fmt.Errorf("page checksum %s does not match position %s", f.Pages, snap.Position)
	}
	return f, err
}

// awaitDurable blocks until this host's log has pos on disk.
func (v *Archive) awaitDurable(ctx context.Context, name string, pos walstream.Position) error {
	if err := v.Shared.Await(ctx, name, pos); err != nil {
		return err
	}
	return v.Shared.TXLog.Sync(ctx)
}

// pagesOf returns an iterator over the pages of an LTX file.
func pagesOf(f *ltxfile.File) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		r, err := ltxfile.NewReader(io.NewSectionReader(f, 0, f.Size()), f.Size())
		if err != nil {
			yield(walstream.Page{}, err)
			return
		}
		for data := make([]byte, r.Header().PageSize); ; {
			no, err := r.Next(data)
			if errors.Is(err, io.EOF) || !yield(walstream.Page{No: no, Data: data}, err) || err != nil {
				return
			}
		}
	}
}
