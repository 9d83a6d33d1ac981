package voter

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// errNotOpen postpones the upload of a database snapshot. A new primary returns it until it has opened the
// database and learned the last archived position. That position may show that no snapshot is needed.
var errNotOpen = errors.New("the database is not writable yet")

// snapshotTxn returns a full database as one transaction that writes every page.
func (v *Archive) snapshotTxn(ctx context.Context, r *role.Session,
	name string) (_ *walstream.Txn, done func() error, err error) {
	d := v.Databases.Known(name)
	if d == nil {
		return nil, nil, errNotOpen
	}
	if r.Archiver != nil {
		if s := r.Archiver.Status(name)[0]; s.TXID == 0 && s.Transactions == 0 {
			return nil, nil, errNotOpen
		}
	}
	snap, err := d.StartLongRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	v.Logger.Info("sending a full snapshot to the archive voter because the log does not reach "+
		"back to the archived position",
		"database", name, "position", snap.Position, "pages", snap.PageCount)
	if err := awaitDurable(ctx, d.Database, snap.Position); err != nil {
		return nil, nil, errors.Join(err, snap.Close())
	}
	h := walstream.Header{Database: name, Kind: walstream.KindPages, PageSize: snap.PageSize, PageCount: snap.PageCount,
		Time: snap.Time, Post: snap.Position}
	return &walstream.Txn{Header: h, Pages: pagesOf(h, snap.ReadPage)}, snap.Close, nil
}

// awaitDurable blocks until this host's log has pos on disk.
func awaitDurable(ctx context.Context, d *dbfile.Database, pos walstream.Position) error {
	if err := d.Await(ctx, d.Name, pos); err != nil {
		return err
	}
	return d.TXLog.Sync(ctx)
}

// pagesOf iterates over all pages of the database that h describes. It ends with an error unless they have the
// position's checksum.
func pagesOf(h walstream.Header, read func(no uint32, dst []byte) error) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		sum, data := walstream.ChecksumFlag, make([]byte, h.PageSize)
		for no := uint32(1); no <= h.PageCount; no++ {
			if no == sqlitefile.LockBytePage(h.PageSize) {
				continue
			}
			err := read(no, data)
			if no == 1 {
				sqlitefile.Normalise(data)
			}
			if sum = sum.XOR(pagesum.Page(no, data)); !yield(walstream.Page{No: no, Data: data}, err) || err != nil {
				return
			}
		}
		if sum != h.Post.Checksum {
			yield(walstream.Page{}, fmt.Errorf("page checksum %s does not match position %s", sum, h.Post))
		}
	}
}
