package dbfile

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Recognise checks whether the unknown file at the path has exactly the content that the cluster's database
// once had. The lookup callback finds that position by checksum. If so, the file becomes the replica and
// catches up from there. Any other file is left unchanged.
//
// This applies to a replica whose data directory was lost, and to an ordinary file that was copied to several
// hosts.
func (d *Database) Recognise(ctx context.Context, lookup ChecksumLookup) (known bool, err error) {
	if !d.TXLog.Last(d.Name).IsZero() {
		return false, nil
	}
	if ordinary, _ := apply.Ordinary(ctx, d.Path, d.Embedded); ordinary {
		if known, _, err = d.recogniseOrdinary(ctx, lookup); !known {
			err = errors.Join(err, d.Thaw())
		}
		return known, err
	}
	if err := d.Open(ctx, false); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, d.Close(ctx)) }()
	if mark, err := d.Replica.Mark(); err != nil || mark != sqlitefile.MarkFenced {
		return false, err
	}
	if err := d.Rescan(ctx); err != nil {
		return false, err
	}
	at, err := lookup(ctx, d.Table.Checksum())
	if err != nil || at.IsZero() {
		return false, err
	}
	return true, d.beginLogAt(ctx, at, d.File.PageSize(), d.Table.PageCount())
}

// beginLogAt durably starts the log at the position of a recognised file.
func (d *Database) beginLogAt(ctx context.Context, at walstream.Position, pageSize, pageCount uint32) error {
	base := walstream.Header{Database: d.Name, Kind: walstream.KindBase, PageSize: pageSize, PageCount: pageCount,
		Time: time.Now(), Post: at}
	if err := d.TXLog.Base(&base); err != nil {
		return err
	}
	d.Logger.Info("the existing file matches the cluster's database and becomes the replica",
		"database", d.Name, "path", d.Path, "position", at)
	return d.TXLog.Sync(ctx)
}
