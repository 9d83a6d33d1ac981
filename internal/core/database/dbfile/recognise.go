package dbfile

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Recognise tries to reuse an existing file as the replica, and reports whether it did. The file must equal
// some past state of the cluster's database. This helps if the file was copied to several hosts, or if it
// outlived the node's data directory.
//
// Recognise leaves any other file unchanged. It does nothing if this node already has a transaction log for the
// database.
func (u *Unadopted) Recognise(ctx context.Context, lookup ChecksumLookup) (known bool, err error) {
	d := u.d
	if d.History.exists() {
		return false, nil
	}
	if ordinary, _ := apply.Ordinary(ctx, d.Path, d.Embedded); ordinary {
		if known, _, err = u.recogniseOrdinary(ctx, lookup); !known {
			err = errors.Join(err, u.Thaw())
		}
		return known, err
	}
	if err := d.Open(ctx, false); unreadable(err) { // for example, a power failure has torn the file
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, d.Close(ctx)) }()
	if mark, err := d.replica.Mark(); err != nil || mark != sqlitefile.MarkFenced {
		return false, err
	}
	if err := d.Rescan(ctx); err != nil {
		return false, err
	}
	at, err := lookup(ctx, d.Table.Checksum())
	if err != nil || at.IsZero() {
		return false, err
	}
	return true, u.beginLogAt(ctx, at, d.File.PageSize(), d.Table.PageCount())
}

// beginLogAt durably starts the database's transaction log at the given position. The caller has verified that
// the existing file has the content of that position.
func (u *Unadopted) beginLogAt(ctx context.Context, at walstream.Position, pageSize, pageCount uint32) error {
	d := u.d
	base := walstream.Header{Database: d.Name, Kind: walstream.KindBase, PageSize: pageSize, PageCount: pageCount,
		Time: time.Now(), Post: at}
	if err := d.TXLog.Base(&base); err != nil {
		return err
	}
	d.Logger.Info("the existing file matches the cluster's database and becomes the replica",
		"database", d.Name, "path", d.Path, "position", at)
	return d.TXLog.Sync(ctx)
}
