package voterlog

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// If the Archived position of an [archivevoter.Tail] (a database's recent log records) is zero, its first
// transaction is a full copy of the database. The package comment explains when that is necessary.

// ErrTooLarge reports that a database is too large to upload in full to the archive voter (the object store
// that casts the third vote). The upload would exceed the limit on the number of chunks.
var ErrTooLarge = errors.New("the database is not archived and is too large for the archive voter; " +
	"bring the other host back or wait for the archive to catch up")

// Limits for uploading full databases.
const (
	// snapshotPartSize is the uncompressed size at which a chunk of a full database is uploaded and the next
	// chunk starts.
	snapshotPartSize = 8 << 20
	// A full database is uploaded to the object store in chunks, and maxSnapshotParts limits their number. The
	// limit is shared: the chunks of log records already collected for other databases count toward it.
	maxSnapshotParts = 500
	// snapshotConcurrency limits how many databases are uploaded concurrently, and also the concurrent uploads
	// per database. The limits bound memory use.
	snapshotConcurrency = 2
)

// firstPosition returns the position at which a list of log records starts. Normally that is the position just
// before the first record. If the list begins with a full copy of the database, it is the position of that
// copy.
func firstPosition(t archivevoter.Tail) walstream.Position {
	if t.Archived.IsZero() && len(t.Parts) > 0 {
		return t.Parts[0].To
	}
	return t.Archived
}

// snapshotTail uploads the full database as one transaction. It returns the list of uploaded chunks, to which
// the caller appends later log records.
func (m *Builder) snapshotTail(ctx context.Context, db string) (t archivevoter.Tail, err error) {
	select {
	case m.snapshotSlots <- struct{}{}:
		defer func() { <-m.snapshotSlots }()
	case <-ctx.Done():
		return t, ctx.Err()
	}
	txn, done, err := m.cfg.Snapshot(ctx, db)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, done()) }()
	room := maxSnapshotParts - m.partCount()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(snapshotConcurrency)
	var parts []*archivevoter.Part
	put := func(records []byte) {
		part := new(archivevoter.Part)
		parts = append(parts, part)
		group.Go(func() (err error) {
			*part, err = m.uploadPart(ctx, db, records)
			return err
		})
	}
	var buf []byte
	err = walstream.Encode(txn, func(record []byte) error {
		if buf = append(buf, record...); len(buf) >= snapshotPartSize {
			put(buf)
			buf = nil
		}
		if len(parts) >= room {
			return ErrTooLarge
		}
		return ctx.Err()
	})
	if err == nil && len(buf) > 0 {
		put(buf)
	}
	if err := errors.Join(group.Wait(), err); err != nil {
		return t, err
	}
	for _, part := range parts {
		part.To = txn.Post
		t.Parts = append(t.Parts, *part)
	}
	return t, nil
}

// partCount returns the number of parts (chunks of log records) that have been prepared, across all
// databases.
func (m *Builder) partCount() (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tails {
		n += len(t.Parts)
	}
	return n
}
