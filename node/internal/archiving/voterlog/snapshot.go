package voterlog

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// An [archivevoter.Tail] lists the recent commits that a primary has uploaded to an object store. Normally they
// continue from the archived database. If the Archived field is zero, the list starts with its own snapshot of
// the database instead.

// ErrTooLarge reports that a database snapshot exceeds the upload limit, maxSnapshotParts. The primary of a
// two-host cluster uploads a snapshot when its transaction log no longer has all unarchived commits.
var ErrTooLarge = errors.New("the database is not archived and is too large for the archive voter; " +
	"bring the other host back or wait for the archive to catch up")

// Limits for uploading full databases.
const (
	// snapshotPartSize is the approximate size, before compression, of the pieces in which a database snapshot
	// is uploaded.
	snapshotPartSize = 8 << 20
	// maxSnapshotParts limits the number of chunks in a database snapshot. Chunks that are already prepared for
	// other databases count toward the limit. A snapshot that needs more fails with [ErrTooLarge].
	maxSnapshotParts = 500
	// snapshotConcurrency limits how many databases are uploaded concurrently, and also the concurrent uploads
	// per database. The limits bound memory use.
	snapshotConcurrency = 2
)

// firstPosition returns the database position at which a list of commits starts. If the list starts with a
// snapshot, that is the snapshot's position.
func firstPosition(t archivevoter.Tail) walstream.Position {
	if t.Archived.IsZero() && len(t.Parts) > 0 {
		return t.Parts[0].To
	}
	return t.Archived
}

// snapshotTail starts a new list of commits by uploading a snapshot of the database. The snapshot is stored as
// one transaction that writes every page.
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
