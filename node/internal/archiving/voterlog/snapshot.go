package voterlog

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// A tail whose Archived position is zero has the full database as its first transaction. The package
// comment explains when that is necessary.

// ErrTooLarge reports that a full database needs more objects than the voter's record can reference.
var ErrTooLarge = errors.New("the database is not archived and is too large for the archive voter; " +
	"bring the other host back or wait for the archive to catch up")

// Limits for uploading full databases.
const (
	snapshotPartSize = 8 << 20 // Uncompressed size at which a part is uploaded and the next one starts.
	maxSnapshotParts = 500     // limit on the number of parts, summed over all databases
	// Limits both the databases uploaded concurrently and the concurrent uploads per database, to bound memory
	// use.
	snapshotConcurrency = 2
)

// firstPosition returns the earliest position from which a reader can continue with the log records in t.
// That is the archived position or, if t starts with a full copy of the database, the position of that copy.
func firstPosition(t archivevoter.Tail) walstream.Position {
	if t.Archived.IsZero() && len(t.Parts) > 0 {
		return t.Parts[0].To
	}
	return t.Archived
}

// snapshotTail uploads the full database as one transaction, and returns it as the start of the log records
// that the voter is to hold.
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
