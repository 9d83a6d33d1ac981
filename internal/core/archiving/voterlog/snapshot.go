package voterlog

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// A primary uploads its recent commits to an object store, and lists them in an [archivevoter.Tail]. Normally
// these commits apply on top of the archived database. If Tail.Archived is zero, the first one is a full
// snapshot instead.

// ErrTooLarge reports that a database snapshot exceeds maxSnapshotParts, so it cannot be uploaded to the
// archive voter. The primary normally uploads just the unarchived commits. It needs a snapshot if its
// transaction log no longer has them all.
var ErrTooLarge = errors.New("the database is not archived and is too large for the archive voter; " +
	"bring the other host back or wait for the archive to catch up")

// Limits for uploading full databases.
const (
	// snapshotPartSize is the approximate size, before compression, of the pieces in which a database snapshot
	// is uploaded.
	snapshotPartSize = 8 << 20
	// maxSnapshotParts limits the total number of chunks when a database snapshot is uploaded. The total covers
	// the snapshot's chunks and all chunks that the Builder already has for other databases. A snapshot that
	// does not fit fails with [ErrTooLarge].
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

// snapshotTail uploads a snapshot of the database, encoded as one transaction that writes every page. It
// returns the list of uploaded chunks, to which the caller appends later commits.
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
