package archiving

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Open starts a snapshot of a database for uploading. It implements [archiver.Node].
func (a *archiverNode) Open(ctx context.Context, db string) (*archiver.Source, error) {
	src, _, err := a.OpenWatched(ctx, db)
	return src, err
}

// OpenWatched is Open, and also returns the Observe method of the long read.
func (a *archiverNode) OpenWatched(ctx context.Context, db string) (*archiver.Source, func() (bool, bool, error), error) {
	d := a.archives.Databases.Known(db)
	if d == nil {
		return nil, nil, api.ErrUnknownDatabase
	}
	s, err := d.StartLongRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	src := &archiver.Source{
		Position: s.Position, Time: s.Time, PageSize: s.PageSize, PageCount: s.PageCount, Close: s.Close,
		Read: func(no uint32, dst []byte) error {
			d.Counts.ArchivePages.Inc()
			if !s.Buffered(no) {
				d.Pace(ctx, dbfile.CopyRead, no)
			}
			return s.ReadPage(no, dst)
		},
	}
	if last, ok := a.archives.TXLog.LastHeader(db); ok && last.Post == s.Position {
		src.Time = last.Time
	}
	return src, s.Observe, nil
}

// ReadCurrent reads pages in one short read transaction, and lists the pages that were written since a position.
func (a *archiverNode) ReadCurrent(ctx context.Context, db string, after walstream.Position, pageSize, first uint32,
	dst []byte) (count uint32, written []uint32, until walstream.Position, err error) {
	d := a.archives.Databases.Known(db)
	if d == nil {
		return 0, nil, until, api.ErrUnknownDatabase
	}
	d.Pace(ctx, dbfile.PeriodicRead, first)
	view, done, err := d.View(ctx)
	if err != nil {
		return 0, nil, until, err
	}
	if view.PageSize() == pageSize && first <= view.PageCount() {
		count = min(uint32(len(dst))/pageSize, view.PageCount()-first+1)
		err = view.ReadPages(first, dst[:count*pageSize])
	}
	if err = errors.Join(err, done()); err != nil {
		return 0, nil, until, err
	}
	d.Counts.ArchivePages.Add(float64(count))
	// The view may include commits that are not logged yet.
	if until, err = d.Flush(ctx); err == nil {
		written, err = a.archives.TXLog.Written(db, after, until)
	}
	return count, written, until, err
}

// peerStall is how long a silent node may delay the archiver, which then tries the next one or uploads a snapshot.
const peerStall = 5 * time.Second

// PeerLogs yields, for each live member, its transactions from the given TXID and checksum to the start of this node's
// log. A log is one timeline, so if it includes that start, the transactions precede this node's own.
func (a *archiverNode) PeerLogs(ctx context.Context, db string,
	after walstream.Position) iter.Seq[iter.Seq2[*walstream.Txn, error]] {
	return func(yield func(iter.Seq2[*walstream.Txn, error]) bool) {
		cluster, start := a.archives.Cluster, a.archives.TXLog.First(db)
		// The archiver may know only the epoch of the folder. A log needs the epoch in which the position occurred.
		for _, s := range slices.Backward(cluster.State().Timeline().Segments(db)) {
			if s.To >= after.TXID {
				after.Epoch = min(after.Epoch, s.Epoch)
				break
			}
		}
		for _, m := range cluster.State().Permanent() {
			if m.ID == cluster.Self() || !cluster.Alive(m.ID) {
				continue
			}
			client := pull.NewClient(pull.ClientConfig{Dial: a.archives.Role.PullDialer(m.ID), Stall: peerStall})
			if !yield(pullBetween(ctx, client, db, after, start)) {
				return
			}
		}
	}
}

// pullBetween iterates over a node's transactions between two positions. It fails unless the node's log has both.
func pullBetween(ctx context.Context, client *pull.Client, db string, after, until walstream.Position) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		probe, cancel := context.WithTimeout(ctx, peerStall)
		defer cancel()
		for _, err := range client.Since(probe, pull.Since{Database: db, After: until}) {
			if err != nil {
				yield(nil, fmt.Errorf("find the start of this node's log: %w", err))
				return
			}
			break
		}
		for p, err := range client.Since(ctx, pull.Since{Database: db, After: after, Until: until}) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(p.Txn, nil) {
				return
			}
		}
	}
}
