package dbfile

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Recognise adopts an existing file as the replica if the cluster's database once had exactly the same content,
// and reports whether it did. The lookup callback maps the file's checksum to a position in the cluster's
// history. An adopted file catches up from that position; any other file is left unchanged. Recognise does
// nothing if this node already has a log of the database.
//
// It is meant for a replica whose data directory was lost, and for an ordinary file that was copied to several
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

// beginLogAt durably starts the database's transaction log at the given position. The caller has verified that
// the existing file has the content of that position.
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
